mod caches;
mod deletions;
mod disks;
mod reloads;

use engine::Running;
use identity::jwt::{GenericClaims, Import};
use identity::nkey::{KeyPair, Kind};
use monitor::{ServerFacts, Sources};
use pki::testing::{http_response, serve};
use settings::Options;
use settings::options::{self, DirectoryKind};
use sockets::{Hub, RouteUrl};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::*;
use crate::backend::SYNC_INTERVAL;
use crate::testing::{EPOCH_S, account, deletion, deletion_claims, jwt, operator, rules};
use sockets::AllowAll;

/// A JWT that is recognized by its connection limit.
fn limited(number: u8, age_s: i64, limit: i64) -> String {
    jwt(number, age_s, |claims| claims.body.limits.conn = limit)
}

fn settings(resolver: options::Resolver) -> Options {
    Options {
        resolver: Some(resolver),
        system_account: Some(account(99)),
        ..Options::default()
    }
}

fn preloading(resolver: options::Resolver, jwts: &[(u8, String)]) -> Options {
    let entries = jwts
        .iter()
        .map(|(number, jwt)| (account(*number), jwt.clone()));
    Options {
        resolver_preload: entries.collect(),
        ..settings(resolver)
    }
}

async fn prepare(settings: &Options, running: Option<&Resolver>) -> anyhow::Result<Snapshot> {
    let rules = rules();
    let mut snapshot = Snapshot::compile(settings, &rules, running)?;
    snapshot.load(&rules, running).await?;
    Ok(snapshot)
}

async fn start(settings: &Options) -> anyhow::Result<Arc<Resolver>> {
    let snapshot = prepare(settings, None).await?;
    let resolver = Resolver::new(Arc::new(ArcSwap::from_pointee(rules())), snapshot);
    resolver.save_pending().await;
    Ok(resolver)
}

async fn open(resolver: options::Resolver) -> anyhow::Result<Arc<Resolver>> {
    start(&settings(resolver)).await
}

/// Returns whether the resolver's type changed.
async fn reload(resolver: &Arc<Resolver>, settings: &Options) -> anyhow::Result<bool> {
    let is_retyped = resolver.install(prepare(settings, Some(&**resolver)).await?);
    resolver.save_pending().await;
    Ok(is_retyped)
}

fn push(resolver: &Resolver, jwt: &str) -> anyhow::Result<()> {
    resolver.push(jwt, AccountClaims::decode(jwt)?)
}

fn file(dir: &TempDir, number: u8) -> std::path::PathBuf {
    dir.path().join(format!("jwt/{}.jwt", account(number)))
}

fn directory(dir: &TempDir, kind: DirectoryKind) -> options::Resolver {
    options::Resolver::Directory {
        kind,
        dir: dir.path().join("jwt"),
        allow_delete: kind == DirectoryKind::Full,
        hard_delete: false,
        limit: None,
        ttl: None,
        interval: None,
        timeout: None,
    }
}

fn limit_of(resolver: &Resolver, number: u8) -> Option<i64> {
    let claims = resolver.account(&account(number))?;
    Some(claims.body.limits.conn)
}

#[tokio::test]
async fn saved_jwts_persist_and_merging_ignores_older_ones() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    let with_limit = |limit, age_s| jwt(2, age_s, |claims| claims.body.limits.conn = limit);
    push(&resolver, &with_limit(1, 10)).unwrap();
    resolver.merge(&format!("{}|{}", account(2), with_limit(2, 20)));
    assert_eq!(limit_of(&resolver, 2), Some(1));
    assert!(push(&resolver, &with_limit(3, 20)).is_err());
    resolver.merge(&format!("{}|{}\nnonsense", account(2), with_limit(4, 5)));
    assert_eq!(limit_of(&resolver, 2), Some(4));

    resolver.save_pending().await;
    let again = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    assert_eq!(limit_of(&again, 2), Some(4));
    assert_eq!(again.hash(), resolver.hash());
    push(&resolver, &jwt(3, 0, |_| {})).unwrap();
    assert_ne!(again.hash(), resolver.hash());
    for pack in resolver.packs() {
        again.merge(&pack);
    }
    assert_eq!(again.hash(), resolver.hash());
}

#[tokio::test]
async fn untrusted_expired_and_invalid_jwts_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    let untrusted = KeyPair::from_entropy(Kind::Operator, [7; 32]);
    let foreign = AccountClaims::new(&account(2)).encode(&untrusted, now_s());
    assert!(push(&resolver, &foreign.unwrap()).is_err());
    let expired = jwt(2, 0, |claims| claims.expires_at_s = Some(1));
    assert!(push(&resolver, &expired).is_err());
    let invalid = jwt(2, 0, |claims| claims.body.cluster_traffic = "x".to_owned());
    assert!(push(&resolver, &invalid).is_err());
    assert_eq!(limit_of(&resolver, 2), None);
}

#[tokio::test]
async fn a_url_resolver_fetches_accounts_on_demand() {
    let unreachable_url = options::Resolver::Url("http://127.0.0.1:1/accounts".to_owned());
    assert!(open(unreachable_url).await.is_err());

    let importing = jwt(2, 0, |claims| {
        claims.body.imports = vec![Import {
            account: account(3),
            subject: "a".to_owned(),
            ..Import::default()
        }];
    });
    let jwts = [
        (account(2), importing),
        (account(3), jwt(3, 0, |_| {})),
        // The JWT of a different account.
        (account(4), jwt(3, 0, |_| {})),
    ];
    let server = serve(move |request| {
        let request = String::from_utf8_lossy(request);
        let path = request.split(' ').nth(1).unwrap_or_default();
        let name = path.strip_prefix("/accounts/").unwrap_or("?");
        match jwts.iter().find(|(account, _)| account == name) {
            Some((_, jwt)) => http_response("200 OK", jwt.as_bytes()),
            None if name.is_empty() => http_response("200 OK", b"hello"),
            None => http_response("404 Not Found", b""),
        }
    })
    .await;
    let url = options::Resolver::Url(format!("http://{server}/accounts"));
    let resolver = open(url).await.unwrap();
    let (unknown, existing) = (account(50), account(2));
    assert!(resolver.account(&existing).is_none());
    let both = tokio::join!(resolver.fetch(&unknown), resolver.fetch(&existing));
    assert_eq!(both, (false, true));
    // The account that it imports from was fetched too.
    assert!(resolver.account(&account(2)).is_some() && resolver.account(&account(3)).is_some());
    assert!(!resolver.fetch(&account(4)).await && !resolver.fetch("A").await);
    assert!(resolver.fetches.lock().is_empty());
}

#[tokio::test]
async fn the_system_account_exists_before_its_jwt_is_known() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = open(directory(&dir, DirectoryKind::Cache)).await.unwrap();
    let claims = resolver.account(&account(99)).unwrap();
    assert_eq!(claims.issuer, operator().public_key());
    assert!(resolver.account(&account(2)).is_none());
    let named = jwt(99, 0, |claims| claims.name = "SYS".to_owned());
    push(&resolver, &named).unwrap();
    assert_eq!(resolver.account(&account(99)).unwrap().name, "SYS");
}

/// Starts a cluster member with this resolver. Returns its hub and route URL.
async fn member(id: &str, resolver: &Arc<Resolver>) -> (Arc<Hub>, RouteUrl) {
    let server = sockets::ServerMetadata {
        server_id: id.to_owned(),
        server_name: id.to_owned(),
        ..sockets::ServerMetadata::default()
    };
    let options = sockets::Options {
        server,
        cluster: Some(sockets::ClusterOptions::default()),
        ..sockets::Options::default()
    };
    let hub = Hub::new(options, Arc::new(AllowAll));
    let facts = ServerFacts::default();
    let sources = Sources::new(hub.clone(), Running::default(), facts, || Ok(()));
    service::ClaimsService::start(resolver.clone(), &hub, &sources, &account(99));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let serving = hub.clone();
    tokio::spawn(async move {
        // Responses name the server, and the service holds its sources only weakly.
        let _sources = sources;
        serving.routes.serve(listener).await
    });
    let url = RouteUrl {
        host: address.ip().to_string(),
        port: address.port(),
        user: None,
    };
    (hub, url)
}

/// The payloads that arrive on a subject of the system account.
fn subscribe(hub: &Hub, subject: &str) -> mpsc::UnboundedReceiver<String> {
    let (sender, payloads) = mpsc::unbounded_channel();
    let collect = move |message: &sockets::Delivery<'_>| {
        let payload = String::from_utf8_lossy(message.payload());
        sender.send(payload.into_owned()).ok();
    };
    hub.router
        .subscribe(&account(99), subject, None, Arc::new(collect));
    payloads
}

/// Sends a request in the system account. Its responses go to `inbox`.
fn request(hub: &Hub, subject: &str, payload: &str) {
    let request = sockets::Publish {
        subject: subject.as_bytes(),
        reply: &b"inbox"[..],
        payload: payload.as_bytes(),
        ..sockets::Publish::default()
    };
    hub.router
        .publish(&hub.router.account(&account(99)), &request);
}

fn lookup_subject(number: u8) -> String {
    format!("$SYS.REQ.ACCOUNT.{}.CLAIMS.LOOKUP", account(number))
}

#[tokio::test]
async fn a_joining_server_syncs_accounts_immediately() {
    let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = open(directory(&one, DirectoryKind::Full)).await.unwrap();
    push(&first, &jwt(2, 0, |_| {})).unwrap();
    let joining = open(directory(&other, DirectoryKind::Full)).await.unwrap();
    let (sender, mut changes) = mpsc::unbounded_channel();
    joining.on_change(Box::new(move |account, _| {
        sender.send(account.to_owned()).ok();
    }));
    let (_first, url) = member("N1", &first).await;
    let (hub, _) = member("N2", &joining).await;
    hub.routes.set_routes(&[url]);
    let synced = tokio::time::timeout(SYNC_INTERVAL / 3, changes.recv()).await;
    assert_eq!(synced, Ok(Some(account(2))));
}

#[tokio::test]
async fn utc_offsets_follow_the_time_zone() {
    let resolver = open(options::Resolver::Memory).await.unwrap();
    let (winter, summer) = (1_767_225_600, 1_782_864_000);
    let offset = |zone, at| resolver.utc_offset_s(zone, at);
    assert_eq!(offset("Europe/Berlin", winter), Some(3600));
    assert_eq!(offset("Europe/Berlin", summer), Some(7200));
    assert_eq!(offset("UTC", winter), Some(0));
    assert!(offset("", winter).is_some());
    assert_eq!(offset("Nowhere/Land", winter), None);
}

#[tokio::test]
async fn a_lone_server_looks_accounts_up_with_a_system_client() {
    for kind in [DirectoryKind::Cache, DirectoryKind::Full] {
        let dir = tempfile::tempdir().unwrap();
        let resolver = open(directory(&dir, kind)).await.unwrap();
        let (hub, _) = member("N1", &resolver).await;
        assert!(!resolver.fetch(&account(2)).await);
        let router = hub.router.clone();
        let respond = move |request: &sockets::Delivery<'_>| {
            let jwt = jwt(2, 0, |_| {});
            let response = sockets::Publish {
                subject: request.reply,
                payload: jwt.as_bytes(),
                ..sockets::Publish::default()
            };
            router.publish(request.account, &response);
        };
        let subject = lookup_subject(2);
        hub.router
            .subscribe(&account(99), &subject, None, Arc::new(respond));
        assert!(resolver.fetch(&account(2)).await);
    }
}

#[tokio::test]
async fn only_a_full_resolver_serves_lookups_and_packs() {
    for kind in [DirectoryKind::Cache, DirectoryKind::Full] {
        let dir = tempfile::tempdir().unwrap();
        let resolver = open(directory(&dir, kind)).await.unwrap();
        let token = jwt(2, 0, |_| {});
        push(&resolver, &token).unwrap();
        let (hub, _) = member("N1", &resolver).await;
        let mut responses = subscribe(&hub, "inbox");
        request(&hub, &lookup_subject(2), "");
        request(&hub, "$SYS.REQ.CLAIMS.PACK", "");
        request(&hub, "$SYS.REQ.CLAIMS.LIST", "");
        if kind == DirectoryKind::Full {
            let line = format!("{}|{token}", account(2));
            for expected in [token, line, String::new()] {
                assert_eq!(responses.recv().await, Some(expected));
            }
        }
        // Requests are handled in order, so the list shows that the others have no further response.
        let list = responses.recv().await.unwrap();
        assert!(list.starts_with(r#"{"data":["#), "{list}");
    }
}

#[tokio::test]
async fn an_expired_jwt_from_a_peer_replaces_only_an_older_one() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    push(&resolver, &limited(2, 20, 1)).unwrap();
    push(&resolver, &limited(3, 0, 1)).unwrap();
    for number in 2..=4 {
        let expired = jwt(number, 10, |claims| claims.expires_at_s = Some(EPOCH_S));
        resolver.merge(&format!("{}|{expired}", account(number)));
    }
    let expiry_of = |number| resolver.account(&account(number)).unwrap().expires_at_s;
    assert_eq!([2, 3].map(expiry_of), [Some(EPOCH_S), None]);
    assert_eq!(limit_of(&resolver, 4), None);
    resolver.save_pending().await;
    let restarted = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    assert_eq!(limit_of(&restarted, 2), None);
}
