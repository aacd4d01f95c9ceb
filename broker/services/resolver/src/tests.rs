use arc_swap::ArcSwap;
use engine::Running;
use identity::authenticator::{Authenticator, Rules};
use identity::jwt::{Import, OperatorClaims, OperatorLimits};
use identity::nkey::{KeyPair, Kind};
use monitor::{ServerFacts, Sources};
use pki::testing::{http_response, serve};
use settings::Options;
use settings::options::DirectoryKind;
use sockets::{Hub, RouteUrl};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::*;
use sockets::AllowAll;

fn operator() -> KeyPair {
    KeyPair::from_entropy(Kind::Operator, [1; 32])
}

fn account(number: u8) -> String {
    KeyPair::from_entropy(Kind::Account, [number; 32]).public_key()
}

/// The JWT of an account, issued `age_s` seconds ago.
fn jwt(number: u8, age_s: i64, change: impl FnOnce(&mut AccountClaims)) -> String {
    let mut claims = AccountClaims::new(&account(number));
    claims.body.limits = OperatorLimits::unlimited();
    change(&mut claims);
    claims.encode(&operator(), now_s() - age_s).unwrap()
}

fn settings(resolver: options::Resolver) -> Options {
    Options {
        resolver: Some(resolver),
        system_account: Some(account(99)),
        ..Options::default()
    }
}

async fn open(resolver: options::Resolver) -> anyhow::Result<Arc<Resolver>> {
    let settings = settings(resolver);
    let rules = Rules {
        operators: vec![OperatorClaims::new(&operator().public_key())],
        ..Rules::default()
    };
    let rules = Arc::new(ArcSwap::from_pointee(Authenticator::new(rules)));
    Resolver::open(&settings, rules).await
}

fn directory(dir: &TempDir, kind: DirectoryKind) -> options::Resolver {
    options::Resolver::Directory {
        kind,
        dir: dir.path().to_owned(),
        allow_delete: true,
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
    resolver.save(&with_limit(1, 10), Replace::Always).unwrap();
    resolver.merge(&format!("{}|{}", account(2), with_limit(2, 20)));
    assert_eq!(limit_of(&resolver, 2), Some(1));
    resolver.save(&with_limit(3, 20), Replace::Always).unwrap();
    assert_eq!(limit_of(&resolver, 2), Some(3));
    resolver.merge(&format!("{}|{}\nnonsense", account(2), with_limit(4, 5)));
    assert_eq!(limit_of(&resolver, 2), Some(4));

    let again = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    assert_eq!(limit_of(&again, 2), Some(4));
    assert_eq!(again.hash(), resolver.hash());
    resolver.save(&jwt(3, 0, |_| {}), Replace::Always).unwrap();
    assert_ne!(again.hash(), resolver.hash());
    for pack in resolver.packs() {
        again.merge(&pack);
    }
    assert_eq!(again.hash(), resolver.hash());
}

#[tokio::test]
async fn concurrent_reloads_undo_no_update_or_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let configured = directory(&dir, DirectoryKind::Full);
    let resolver = open(configured.clone()).await.unwrap();
    let settings = settings(configured);
    let numbers = 2..22;
    for number in numbers.clone() {
        let old = jwt(number, 10, |_| {});
        resolver.save(&old, Replace::Always).unwrap();
    }
    for number in numbers {
        let limit = (number < 12).then_some(1);
        let new = jwt(number, 0, |claims| claims.body.limits.conn = 1);
        let mut deletion = GenericClaims::new(&operator().public_key());
        deletion.issuer = operator().public_key();
        let accounts = vec![account(number)].into();
        deletion.body.0.insert("accounts".to_owned(), accounts);
        let start = std::sync::Barrier::new(2);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                start.wait();
                match limit {
                    Some(_) => resolver.save(&new, Replace::UnlessOlder).map(drop).unwrap(),
                    None => assert_eq!(resolver.delete(&deletion, &account(99)).unwrap(), 1),
                }
            });
            start.wait();
            resolver.reload(&settings, None).unwrap();
        });
        assert_eq!(limit_of(&resolver, number), limit);
    }
}

#[tokio::test]
async fn a_reload_keeps_the_updates_from_other_servers() {
    for kind in [DirectoryKind::Full, DirectoryKind::Cache] {
        let dir = tempfile::tempdir().unwrap();
        let configured = directory(&dir, kind);
        let resolver = open(configured.clone()).await.unwrap();
        let settings = settings(configured);
        for limit in 1..4 {
            let new = jwt(2, 10 - limit, |claims| claims.body.limits.conn = limit);
            resolver.merge(&format!("{}|{new}", account(2)));
            resolver.reload(&settings, None).unwrap();
            assert_eq!(limit_of(&resolver, 2), Some(limit));
        }
    }
}

#[tokio::test]
async fn a_cache_never_returns_to_an_outdated_file() {
    let dir = tempfile::tempdir().unwrap();
    let configured = directory(&dir, DirectoryKind::Cache);
    let resolver = open(configured.clone()).await.unwrap();
    let settings = settings(configured);
    for seed in 10..30 {
        let [old, new] =
            [1, 2].map(|limit| jwt(seed, 10 - limit, |it| it.body.limits.conn = limit));
        let key = account(seed);
        resolver.merge(&format!("{key}|{old}"));
        std::thread::scope(|scope| {
            scope.spawn(|| resolver.merge(&format!("{key}|{new}")));
            scope.spawn(|| limit_of(&resolver, seed));
        });
        assert_eq!(limit_of(&resolver, seed), Some(2));
        let file = dir.path().join(format!("{key}.jwt"));
        assert_eq!(std::fs::read_to_string(&file).unwrap(), new);
        // The file that a failed write would have left.
        std::fs::write(file, old).unwrap();
    }
    resolver.reload(&settings, None).unwrap();
    assert!((10..30).all(|seed| limit_of(&resolver, seed) == Some(2)));
}

#[tokio::test]
async fn untrusted_expired_and_invalid_jwts_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    let untrusted = KeyPair::from_entropy(Kind::Operator, [7; 32]);
    let foreign = AccountClaims::new(&account(2)).encode(&untrusted, now_s());
    assert!(resolver.save(&foreign.unwrap(), Replace::Always).is_err());
    let expired = jwt(2, 0, |claims| claims.expires_at_s = Some(1));
    assert!(resolver.save(&expired, Replace::Always).is_err());
    let invalid = jwt(2, 0, |claims| claims.body.cluster_traffic = "x".to_owned());
    assert!(resolver.save(&invalid, Replace::Always).is_err());
    assert_eq!(limit_of(&resolver, 2), None);
}

#[tokio::test]
async fn operators_delete_accounts() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    resolver.save(&jwt(2, 0, |_| {}), Replace::Always).unwrap();
    let request = |signer: &KeyPair, accounts: &[String]| {
        let mut claims = GenericClaims::new(&signer.public_key());
        let accounts = accounts.to_vec().into();
        claims.body.0.insert("accounts".to_owned(), accounts);
        GenericClaims::decode(&claims.encode(signer, now_s()).unwrap()).unwrap()
    };
    let delete = |request: &GenericClaims| {
        let deleted = resolver.delete(request, &account(99));
        deleted.map_err(|error| error.to_string())
    };
    let refused = |reason: &str| Err(reason.to_owned());
    let untrusted = KeyPair::from_entropy(Kind::Operator, [7; 32]);
    assert_eq!(
        delete(&request(&untrusted, &[account(2)])),
        refused("not trusted")
    );
    let (mut early, mut late) = (
        request(&operator(), &[account(2)]),
        request(&operator(), &[account(2)]),
    );
    (early.not_before_s, late.expires_at_s) = (Some(now_s() + 3600), Some(now_s()));
    assert_eq!(delete(&early), refused("delete claim is not yet valid"));
    assert_eq!(delete(&late), refused("delete claim is expired"));
    let malformed = ["A".to_owned()];
    assert_eq!(
        delete(&request(&operator(), &malformed)),
        refused("malformed request")
    );
    assert_eq!(delete(&request(&operator(), &[])), Ok(0));
    let system = delete(&request(&operator(), &[account(99)]));
    assert_eq!(system, refused("not allowed to delete system account"));
    assert_eq!(delete(&request(&operator(), &[account(2)])), Ok(1));
    assert_eq!(limit_of(&resolver, 2), None);
    assert!(
        dir.path()
            .join(format!("{}.jwt.deleted", account(2)))
            .exists()
    );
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
    resolver.save(&named, Replace::Always).unwrap();
    assert_eq!(resolver.account(&account(99)).unwrap().name, "SYS");
}

#[tokio::test]
async fn a_reload_can_replace_the_backend() {
    let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = |dir: &TempDir, number| {
        let file = dir.path().join(format!("{}.jwt", account(number)));
        std::fs::write(file, jwt(number, 0, |_| {})).unwrap();
    };
    store(&one, 1);
    store(&other, 2);
    let mut before = settings(directory(&one, DirectoryKind::Full));
    let resolver = open(directory(&one, DirectoryKind::Full)).await.unwrap();
    let known = || [1, 2, 3].map(|number| limit_of(&resolver, number).is_some());
    assert_eq!(known(), [true, false, false]);
    let mut preloaded = settings(options::Resolver::Memory);
    preloaded.resolver_preload = BTreeMap::from([(account(3), jwt(3, 0, |_| {}))]);
    let cache = settings(directory(&other, DirectoryKind::Cache));
    // Known accounts remain, unless the new resolver has only preloaded accounts.
    for (after, expected) in [
        (cache, [true, true, false]),
        (preloaded, [false, false, true]),
    ] {
        let backend = Backend::open_if_changed(&before, &after, &resolver.rules).await;
        let backend = backend.unwrap();
        assert!(backend.is_some());
        resolver.reload(&after, backend).unwrap();
        assert_eq!(known(), expected);
        let again = Backend::open_if_changed(&after, &after, &resolver.rules).await;
        assert!(again.unwrap().is_none());
        before = after;
    }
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
    tokio::spawn(async move { serving.routes.serve(listener).await });
    let url = RouteUrl {
        host: address.ip().to_string(),
        port: address.port(),
        user: None,
    };
    (hub, url)
}

#[tokio::test]
async fn a_joining_server_syncs_accounts_immediately() {
    let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = open(directory(&one, DirectoryKind::Full)).await.unwrap();
    first.save(&jwt(2, 0, |_| {}), Replace::Always).unwrap();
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
        let subject = format!("$SYS.REQ.ACCOUNT.{}.CLAIMS.LOOKUP", account(2));
        hub.router
            .subscribe(&account(99), &subject, None, Arc::new(respond));
        assert!(resolver.fetch(&account(2)).await);
    }
}
