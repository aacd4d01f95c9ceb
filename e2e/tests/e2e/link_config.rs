//! The `leafnodes` and `gateway` blocks: authentication modes, TLS and reloads.

mod callout_chain;
pub mod credentials;
mod diagnostics;
mod newer_options;
mod proxy;

use std::time::Duration;

use e2e::{Broker, Connection, Setup, free_port, mqtt, until};
use futures::StreamExt as _;
use nkeys::KeyPair;
use serde_json::{Value, json};
use tempfile::TempDir;

use credentials::{Authority, Operator};

/// Clients `a` and `b` in accounts of their own.
const ACCOUNTS: &str =
    "accounts { A { users: [{user: a, password: a}] }, B { users: [{user: b, password: b}] } }\n";

struct Site(TempDir);

impl Site {
    fn new() -> Site {
        Site(tempfile::tempdir().expect("temporary directories can be made"))
    }

    async fn broker(&self, name: &str, config: &str) -> Broker {
        let mut setup = Setup::alone(name, self.0.path());
        setup.extra = without_jetstream(config);
        Broker::start(setup).await
    }
}

fn without_jetstream(config: &str) -> String {
    format!("jetstream: false\n{config}")
}

/// Reloads and waits for the outcome, which the log gives as `text`.
async fn reload(broker: &mut Broker, config: &str, text: &str) {
    let before = broker.log().matches(text).count();
    broker.reconfigure(&without_jetstream(config));
    until(text, async || {
        let log = broker.log();
        (log.matches(text).count() > before)
            .then_some(())
            .ok_or(log)
    })
    .await;
}

const RELOADED: &str = "Reloaded server configuration";

fn listener(port: u16, rest: &str) -> String {
    format!("leafnodes {{ listen: '127.0.0.1:{port}'\n{rest}\n}}\n")
}

fn remote(url: &str, rest: &str) -> String {
    format!("leafnodes {{ reconnect: '50ms', remotes: [{{ url: '{url}'\n{rest}\n}}] }}\n")
}

async fn client(broker: &Broker, user: &str) -> async_nats::Client {
    until("the user is admitted", async || {
        let options = async_nats::ConnectOptions::with_user_and_password(user.into(), user.into());
        options.connect(broker.setup.url()).await
    })
    .await
}

/// Waits until a message that `from` publishes reaches `to`.
async fn crosses(from: &async_nats::Client, to: &async_nats::Client) {
    let subject = format!("probe.{}", rand::random::<u64>());
    let mut messages = to.subscribe(subject.clone()).await.expect("it subscribes");
    until("a message crosses the link", async || {
        from.publish(subject.clone(), "".into())
            .await
            .expect("it publishes");
        let message = tokio::time::timeout(Duration::from_millis(50), messages.next()).await;
        message.ok().flatten().ok_or("nothing arrived")
    })
    .await;
}

/// Logs in to a leafnode port with these fields in `CONNECT`.
async fn is_admitted(port: u16, mut fields: Value) -> bool {
    let mut leaf = Connection::connect(port).await;
    leaf.line().await;
    let name = KeyPair::new_server().public_key();
    fields["name"] = json!(name);
    fields["server_id"] = json!(name);
    leaf.send(format!("CONNECT {fields}\r\nPING\r\n")).await;
    loop {
        match leaf.line().await.as_str() {
            "PONG\r\n" => return true,
            "-ERR 'Authorization Violation'\r\n" => return false,
            _ => {}
        }
    }
}

#[tokio::test]
async fn each_mode_admits_only_its_own_leafnodes() {
    let (site, port) = (Site::new(), free_port());
    let mut hub = site.broker("hub", &listener(port, "")).await;
    let user = |name: &str, password: &str| json!({"user": name, "pass": password});
    let own = |rest: &str| ACCOUNTS.to_owned() + &listener(port, rest);
    let clients = |block: &str, rest: &str| {
        format!(
            "accounts {{}}\nauthorization {{ {block} }}\n{}",
            listener(port, rest)
        )
    };
    let typed = "users: [{user: any}, {user: app, allowed_connection_types: STANDARD}, \
                 {user: edge, allowed_connection_types: LEAFNODE}]";
    let cases = [
        (own(""), user("a", "a"), vec![json!({}), user("a", "b")]),
        (
            own("authorization { user: l, password: p }"),
            user("l", "p"),
            vec![json!({}), user("l", ""), user("a", "a")],
        ),
        (
            own(
                "authorization { users: [{user: l, password: p}, {user: far, proxy_required: true}] }",
            ),
            user("l", "p"),
            vec![json!({}), user("l", "x"), user("far", ""), user("a", "a")],
        ),
        (
            clients("token: t", ""),
            json!({"auth_token": "t"}),
            vec![json!({}), json!({"auth_token": "u"})],
        ),
        (clients(typed, ""), user("any", ""), vec![user("app", "")]),
        (
            clients(typed, "require_connection_type: true"),
            user("edge", ""),
            vec![user("app", ""), user("any", "")],
        ),
    ];
    for (config, admitted, refused) in cases {
        reload(&mut hub, &config, RELOADED).await;
        assert!(is_admitted(port, admitted).await, "{config}");
        for fields in refused {
            assert!(
                !is_admitted(port, fields.clone()).await,
                "{fields} in {config}"
            );
        }
    }
}

#[tokio::test]
async fn a_leafnode_signs_with_its_seed_and_is_bound_to_the_account_of_the_key() {
    let (site, port, key) = (Site::new(), free_port(), KeyPair::new_user());
    let authorization = format!("authorization {{ nkey: {}, account: B }}", key.public_key());
    let hub = site
        .broker(
            "hub",
            &(ACCOUNTS.to_owned() + &listener(port, &authorization)),
        )
        .await;
    assert!(!is_admitted(port, json!({"nkey": key.public_key()})).await);
    let seed = format!("nkey: {}", key.seed().expect("it has a seed"));
    let leaf = site
        .broker("leaf", &remote(&format!("nats://127.0.0.1:{port}"), &seed))
        .await;
    crosses(&leaf.client().await, &client(&hub, "b").await).await;
}

#[tokio::test]
async fn a_credentials_file_is_read_at_each_connect() {
    let (site, port, operator) = (Site::new(), free_port(), Operator::new());
    let hub = site
        .broker("hub", &(operator.config() + &listener(port, "")))
        .await;
    let file = site.0.path().join("leaf.creds");
    let config = remote(
        &format!("nats://127.0.0.1:{port}"),
        &format!("credentials: {file:?}"),
    );
    let leaf = site.broker("leaf", &config).await;
    leaf.logs("leaf.creds").await;
    std::fs::write(&file, operator.credentials()).expect("it can be written");
    let options = async_nats::ConnectOptions::with_credentials(&operator.credentials());
    let subscriber = options.expect("they parse").connect(hub.setup.url()).await;
    crosses(&leaf.client().await, &subscriber.expect("it is admitted")).await;
}

#[tokio::test]
async fn a_certificate_selects_the_user_and_a_reload_rotates_it() {
    let (site, port) = (Site::new(), free_port());
    let authority = Authority::new(site.0.path());
    let rest = format!(
        "tls {{ {}, verify_and_map: true, handshake_first: true, timeout: 30 }}\n\
         authorization {{ users: [{{user: edge.test, account: B}}] }}",
        authority.issue("hub", "hub.test")
    );
    let hub = site
        .broker("hub", &(ACCOUNTS.to_owned() + &listener(port, &rest)))
        .await;
    let files = authority.issue("leaf", "stranger.test");
    let tls = format!("tls {{ {files}, handshake_first: true, timeout: 30 }}");
    let config = remote(&format!("tls://127.0.0.1:{port}"), &tls);
    let mut leaf = site.broker("leaf", &config).await;
    leaf.logs("Authorization Violation").await;
    authority.issue("leaf", "edge.test");
    reload(&mut leaf, &config, RELOADED).await;
    crosses(&leaf.client().await, &client(&hub, "b").await).await;
}

#[tokio::test]
async fn a_reload_adds_and_rebinds_remotes_and_removes_users() {
    let (site, port) = (Site::new(), free_port());
    let users = |list: &str| {
        ACCOUNTS.to_owned() + &listener(port, &format!("authorization {{ users: [{list}] }}"))
    };
    let (one, two) = (
        "{user: one, password: p, account: A}",
        "{user: two, password: p, account: B}",
    );
    let mut hub = site.broker("hub", &users(&format!("{one}, {two}"))).await;
    let mut leaf = site.broker("leaf", "").await;
    let publisher = leaf.client().await;
    for (user, subscriber) in [("one", "a"), ("two", "b")] {
        let config = remote(&format!("nats://{user}:p@127.0.0.1:{port}"), "");
        reload(&mut leaf, &config, RELOADED).await;
        crosses(&publisher, &client(&hub, subscriber).await).await;
    }
    assert!(!leaf.log().contains(":p@"), "{}", leaf.log());
    reload(&mut hub, &users(one), RELOADED).await;
    leaf.logs("Authorization Violation").await;
    reload(&mut hub, ACCOUNTS, "reload not supported for leafnode").await;
}

#[tokio::test]
async fn default_js_domain_sends_requests_without_a_prefix_to_the_hub() {
    let (site, port) = (Site::new(), free_port());
    let store = site.0.path().join("store");
    let jetstream = format!("jetstream {{ domain: hub, store_dir: {store:?} }}\n");
    let _hub = site.broker("hub", &(jetstream + &listener(port, ""))).await;
    let config =
        remote(&format!("nats://127.0.0.1:{port}"), "") + "default_js_domain { '$G': hub }";
    let leaf = site.broker("leaf", &config).await;
    let context = async_nats::jetstream::new(leaf.client().await);
    let account = until("the hub answers", async || context.query_account().await).await;
    assert_eq!(account.domain.as_deref(), Some("hub"));
}

#[tokio::test]
async fn an_empty_default_js_domain_on_the_leafnode_alone_reaches_the_hub() {
    for domain in ["", "domain: hub"] {
        let (site, port, mqtt_port) = (Site::new(), free_port(), free_port());
        let store = site.0.path().join("store");
        let jetstream = format!("jetstream {{ store_dir: {store:?}\n{domain} }}\n");
        let hub = site.broker("hub", &(jetstream + &listener(port, ""))).await;
        let config = remote(&format!("nats://127.0.0.1:{port}"), "")
            + &format!(
                "default_js_domain {{ '$G': '' }}\nmqtt {{ listen: '127.0.0.1:{mqtt_port}' }}"
            );
        let leaf = site.broker("leaf", &config).await;
        let client = leaf.client().await;
        crosses(&client, &hub.client().await).await;

        let context = async_nats::jetstream::new(client);
        let bucket = async_nats::jetstream::kv::Config {
            bucket: "B".to_owned(),
            ..Default::default()
        };
        let bucket = context.create_key_value(bucket).await.expect(domain);
        assert_eq!(bucket.put("key", "value".into()).await.expect(domain), 1);
        assert_eq!(bucket.get("key").await.unwrap().unwrap(), "value");
        let mut device = mqtt::Client::connect(mqtt_port, mqtt::Version::V5, "device").await;
        assert_eq!(device.subscribe("a", 1).await, 1);
        assert_eq!(hub.setup.json("/jsz").await["streams"], 2, "{domain}");
    }
}

#[tokio::test]
async fn a_leafnode_with_its_own_jetstream_keeps_requests_from_the_hub() {
    let (site, port) = (Site::new(), free_port());
    let jetstream = |name: &str| {
        format!(
            "jetstream {{ domain: {name}, store_dir: {:?} }}\n",
            site.0.path().join(name)
        )
    };
    let hub = site
        .broker("hub", &(jetstream("hub") + &listener(port, "")))
        .await;
    let config = jetstream("leaf")
        + &remote(&format!("nats://127.0.0.1:{port}"), "")
        + "default_js_domain { '$G': '' }";
    let leaf = site.broker("leaf", &config).await;
    let (near, far) = (leaf.client().await, hub.client().await);
    crosses(&near, &far).await;
    leaf.jetstream().await.create_stream("S").await.unwrap();
    crosses(&near, &far).await;
    // The hub serves this after any request that crossed the link.
    hub.jetstream().await.create_stream("H").await.unwrap();
    assert_eq!(hub.setup.json("/jsz").await["streams"], 1);
}

#[tokio::test]
async fn an_empty_default_js_domain_lets_a_hub_use_its_leafnode() {
    let site = Site::new();
    let common = |jetstream: &str| {
        format!(
            "accounts {{ A {{ jetstream: {jetstream}, users: [{{user: a, password: a}}] }}\n\
             SYS {{ users: [{{user: s, password: s}}] }} }}\n\
             system_account: SYS\ndefault_js_domain {{ A: '' }}\n"
        )
    };
    let store = |name: &str| {
        format!(
            "jetstream {{ store_dir: {:?} }}\n",
            site.0.path().join(name)
        )
    };
    for (name, hub_jetstream) in [("plain", String::new()), ("storing", store("hub"))] {
        let port = free_port();
        let config = common("disabled") + &hub_jetstream + &listener(port, "");
        let hub = site.broker(name, &config).await;
        let remotes = format!(
            "leafnodes {{ remotes: [{{ url: 'nats://a:a@127.0.0.1:{port}', account: A }},\n\
             {{ url: 'nats://s:s@127.0.0.1:{port}', account: SYS }}] }}"
        );
        let config = common("enabled") + &store(name) + &remotes;
        let leaf = site.broker("leaf", &config).await;
        let (near, far) = (client(&hub, "a").await, client(&leaf, "a").await);
        crosses(&near, &far).await;
        let mut context = async_nats::jetstream::new(near);
        context.set_timeout(e2e::DEADLINE);
        context
            .create_stream("S")
            .await
            .expect("the leafnode answers");
        assert_eq!(leaf.setup.json("/jsz").await["streams"], 1, "{name}");
    }
}

#[tokio::test]
async fn a_reload_adds_a_gateway_with_tls_and_a_password() {
    let site = Site::new();
    let files = Authority::new(site.0.path()).issue("gateway", "gateway.test");
    let gateway = |name: &str, port: u16, remotes: &str| {
        format!(
            "gateway {{ name: {name}, listen: '127.0.0.1:{port}', tls {{ {files}, timeout: 30 }}\n\
             authorization {{ user: g, password: p }}, gateways: [{remotes}] }}"
        )
    };
    let (east_port, west_port) = (free_port(), free_port());
    let mut east = site.broker("east-1", &gateway("east", east_port, "")).await;
    let west = site.broker("west-1", &gateway("west", west_port, "")).await;
    let remotes = format!("{{name: west, url: 'nats://127.0.0.1:{west_port}'}}");
    reload(&mut east, &gateway("east", east_port, &remotes), RELOADED).await;
    let (in_east, in_west) = (east.client().await, west.client().await);
    crosses(&in_east, &in_west).await;
    crosses(&in_west, &in_east).await;
    reload(
        &mut east,
        &gateway("north", east_port, ""),
        "reload not supported for gateway name",
    )
    .await;
}
