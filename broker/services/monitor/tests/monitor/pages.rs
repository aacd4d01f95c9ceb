//! The JSON keys of every page against those of nats-server 2.15 in the same situation.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::support::Server;

/// Every key as a path, `connections[].cid`.
fn keys(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                let path = match path {
                    "" => key.clone(),
                    path => format!("{path}.{key}"),
                };
                keys(value, &path, found);
                found.insert(path);
            }
        }
        Value::Array(list) => {
            for value in list {
                keys(value, &format!("{path}[]"), found);
            }
        }
        _ => {}
    }
}

/// Compares a page with the recorded keys. `differences` names what is known to differ: `-key` for
/// a key, and all below it, that this server does not have, `+key` for one that only it has.
pub fn check(page: &Value, golden: &str, differences: &[&str]) {
    let mut ours = BTreeSet::new();
    keys(page, "", &mut ours);
    let mut theirs: BTreeSet<String> = golden.lines().map(str::to_owned).collect();
    for difference in differences {
        let (sign, key) = difference.split_at(1);
        let below = |one: &String| one == key || one.starts_with(&format!("{key}["));
        match sign {
            "+" => assert!(
                theirs.insert(key.to_owned()),
                "{key} is no difference any more"
            ),
            _ => {
                let before = theirs.len();
                theirs.retain(|one| !below(one));
                assert!(theirs.len() < before, "{key} was never there");
            }
        }
    }
    let missing: Vec<_> = theirs.difference(&ours).collect();
    let surplus: Vec<_> = ours.difference(&theirs).collect();
    assert!(
        missing.is_empty() && surplus.is_empty(),
        "missing {missing:?}, surplus {surplus:?}"
    );
}

/// A server with a subscriber on `foo.*`, a stream with messages and a consumer.
async fn busy() -> (Server, e2e::Connection) {
    let server = Server::start_with_jetstream().await;
    let mut client = server.client().await;
    client.send("SUB inbox 1\r\n").await;
    let stream = r#"{"name":"S","subjects":["x"],"storage":"file","retention":"limits","num_replicas":1,"allow_direct":true,"duplicate_window":120000000000}"#;
    let created = client.request_json("$JS.API.STREAM.CREATE.S", stream).await;
    assert_eq!(created["error"], Value::Null, "{created}");
    let consumer = r#"{"stream_name":"S","config":{"durable_name":"C","name":"C","ack_policy":"explicit","deliver_policy":"all","replay_policy":"instant","pause_until":"0001-01-01T00:00:00Z"}}"#;
    let created = client
        .request_json("$JS.API.CONSUMER.CREATE.S.C", consumer)
        .await;
    assert_eq!(created["error"], Value::Null, "{created}");
    client.request_json("x", "hello").await;
    client.send("UNSUB 1\r\n").await;
    client.send("SUB foo.* 2\r\n").await;
    client.flush().await;
    (server, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_have_the_keys_that_tools_read() {
    let (server, _client) = busy().await;
    // What other requests this test has made differs.
    let mut varz = server.page("/varz").await;
    varz["http_req_stats"] = serde_json::json!({});
    check(&varz, include_str!("golden/varz.txt"), &[]);
    let connz = server.page("/connz?subs=1&auth=1").await;
    check(&connz, include_str!("golden/connz.txt"), &[]);
    let connz = server.page("/connz?subs=detail&auth=1").await;
    check(&connz, include_str!("golden/connz_detail.txt"), &[]);
    check(
        &server.page("/routez").await,
        include_str!("golden/routez.txt"),
        &[],
    );
    let subsz = server.page("/subsz?subs=1&test=foo.a").await;
    check(&subsz, include_str!("golden/subsz.txt"), &[]);
    check(
        &server.page("/accountz").await,
        include_str!("golden/accountz.txt"),
        &[],
    );
    check(
        &server.page("/accstatz").await,
        include_str!("golden/accstatz.txt"),
        &[],
    );
    check(
        &server.page("/gatewayz").await,
        include_str!("golden/gatewayz.txt"),
        &[],
    );
    check(
        &server.page("/leafz").await,
        include_str!("golden/leafz.txt"),
        &[],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn jetstream_has_the_keys_that_tools_read() {
    let (server, _client) = busy().await;
    let jsz = server
        .page("/jsz?accounts=1&streams=1&consumers=1&config=1")
        .await;
    check(&jsz, include_str!("golden/jsz.txt"), &[]);
    assert_eq!(
        jsz["account_details"][0]["stream_detail"][0]["state"]["messages"],
        1
    );
    assert_eq!(jsz["messages"], 1);
    let detail = server.page("/accountz?acc=A").await;
    check(&detail, include_str!("golden/account_detail.txt"), &[]);
    assert_eq!(detail["account_detail"]["jetstream_enabled"], true);
    check(
        &server.page("/healthz").await,
        include_str!("golden/healthz.txt"),
        &[],
    );
    let health = server.page("/healthz?account=A&stream=Z&details=1").await;
    check(&health, include_str!("golden/healthz_details.txt"), &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_connections_say_when_and_why() {
    let server = Server::start().await;
    let mut client = server.client().await;
    client.send("SUB foo.* 1\r\n").await;
    client.flush().await;
    let live = server.page("/connz").await;
    let cid = live["connections"][0]["cid"].as_u64().unwrap();
    assert!(server.hub.kick(cid, wire::CloseReason::Kicked));
    client.expect_end().await;
    // It is closed first and recorded then.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(20);
    while server.hub.shared.closed_connections().is_empty() {
        assert!(
            std::time::Instant::now() < deadline,
            "the connection is not recorded as closed"
        );
        tokio::task::yield_now().await;
    }
    let closed = server.page("/connz?state=closed&auth=1").await;
    check(&closed, include_str!("golden/connz_closed.txt"), &[]);
    assert_eq!(closed["connections"][0]["reason"], "Kicked");
    assert_eq!(server.page("/connz").await["num_connections"], 0);
    assert_eq!(closed["connections"][0]["subscriptions"], 1);
    let page = server.page("/connz?state=closed&subs=1").await;
    assert_eq!(page["connections"][0]["subscriptions_list"][0], "foo.*");
    let one = server.page(&format!("/connz?cid={cid}&state=any")).await;
    assert_eq!(one["connections"][0]["cid"], cid);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pages_of_subsz_list_each_match_once_and_in_order() {
    let (server, mut client) = busy().await;
    for sid in (3..=8).rev() {
        client.send(&format!("SUB foo.a {sid}\r\n")).await;
    }
    client.flush().await;
    for limit in 1..=8 {
        let mut sids = String::new();
        for offset in (0..7).step_by(limit) {
            let path = format!("/subsz?subs=1&test=foo.a&offset={offset}&limit={limit}");
            let page = server.page(&path).await;
            assert_eq!(page["total"], 7);
            let listed = page["subscriptions_list"].as_array().unwrap();
            sids.extend(listed.iter().map(|it| it["sid"].as_str().unwrap()));
        }
        assert_eq!(sids, "2345678");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_sees_only_its_connections() {
    let server = Server::start().await;
    let _client = server.client().await;
    let cid = server.page("/connz?acc=A").await["connections"][0]["cid"].clone();
    for query in [
        "acc=B".to_owned(),
        format!("acc=B&cid={cid}"),
        "user=b".to_owned(),
    ] {
        let page = server.page(&format!("/connz?{query}")).await;
        assert_eq!(page["num_connections"], 0, "{query}");
        assert_eq!(page["total"], 0, "{query}");
    }
    assert_eq!(
        server.page("/connz?user=a&acc=A").await["num_connections"],
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn without_jetstream_its_pages_are_empty() {
    let server = Server::start().await;
    assert_eq!(
        server.page("/varz").await["jetstream"],
        serde_json::json!({})
    );
    let jsz = server.page("/jsz?accounts=1").await;
    assert_eq!(jsz["disabled"], true);
    assert_eq!(
        jsz["config"],
        serde_json::json!({"max_memory": 0, "max_storage": 0})
    );
    let health = server.page("/healthz?account=A&stream=S").await;
    assert_eq!(health, serde_json::json!({"status": "ok"}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_is_refused_only_if_it_does_not_fit_into_memory() {
    // Each listing takes about 2 MiB.
    for (pool_mib, free_mib, fits) in [
        (16, 12, true),
        (16, 3, false),
        (16, 0, false),
        (176, 0, true),
    ] {
        let pool = budget::Pool::new(pool_mib << 20);
        let options = sockets::Options {
            memory: pool.clone(),
            ..Default::default()
        };
        let server = Server::start_with(options).await;
        let mut client = server.client().await;
        for sid in 0..1000 {
            client.send(&format!("SUB {sid:x>2000} {sid}\r\n")).await;
        }
        client.flush().await;
        let bytes = pool.free().saturating_sub(free_mib << 20);
        let _others = pool.share("B").hold(budget::Purpose::Sessions, bytes);
        for path in ["/connz?subs=1", "/connz?subs=detail", "/subsz?subs=1"] {
            let (status, _, body) = server.get(path).await;
            assert_eq!(status, if fits { 200 } else { 500 }, "{path}");
            assert_eq!(body.matches("\"xxx").count(), if fits { 1000 } else { 0 });
        }
        for path in ["/varz", "/connz", "/subsz?subs=1&limit=400", "/metrics"] {
            assert_eq!(server.get(path).await.0, 200, "{path}");
        }
        let expected = (!fits).then_some((budget::Reason::MonitoringResponse, 3));
        let refusals = pool.share(sockets::SERVER_ACCOUNT).refusals();
        assert_eq!(refusals, expected.as_slice());
    }
}
