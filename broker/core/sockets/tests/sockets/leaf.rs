//! Leafnode links between hubs of this process, and with a raw socket as the leafnode.

use identity::{PermissionRules, SubjectRules};
use sockets::{
    Access, Compression, CompressionLevel, Destination, Export, Import, Mapping, RemoteSettings,
    ShareKind, Sharing,
};
use tokio::net::TcpStream;

use crate::support::{Client, DEADLINE, Server, Users, eventually, options};

async fn raw_leaf(settings: &RemoteSettings, connect: &str) -> Client<TcpStream> {
    let stream = TcpStream::connect(("127.0.0.1", settings.urls[0].port))
        .await
        .unwrap();
    let mut leaf = Client::new(stream);
    assert_eq!(leaf.info().await["info_on_connect"], true);
    leaf.send(format!("CONNECT {connect}\r\n")).await;
    leaf
}

pub async fn bound_leaf(settings: &RemoteSettings, connect: &str) -> Client<TcpStream> {
    let mut leaf = raw_leaf(settings, connect).await;
    assert_eq!(leaf.info().await["connect_info"], true);
    assert!(leaf.line().await.starts_with("LS+ $LDS."));
    leaf
}

async fn error_of(mut leaf: Client<TcpStream>) -> String {
    loop {
        if let Some(text) = leaf.line().await.strip_prefix("-ERR ") {
            return text.trim().trim_matches('\'').to_owned();
        }
    }
}

fn mapping(source: &str, subject: &str) -> Mapping {
    let destination = Destination {
        subject: subject.to_owned(),
        weight_percent: 100,
        cluster: None,
    };
    Mapping {
        source: source.to_owned(),
        destinations: vec![destination],
    }
}

#[tokio::test]
async fn messages_cross_in_both_directions_at_every_compression() {
    for mode in [
        Compression::Off,
        Compression::Always(CompressionLevel::Fast),
        Compression::Auto(Vec::new()),
    ] {
        let (hub, edge) = (Server::named("HUB").await, Server::named("EDGE").await);
        let mut settings = hub
            .accept_leaves(|options| options.configured.compression = Compression::Accept)
            .await;
        settings.configured.compression = mode.clone();
        let (up, down) = (hub.hear("up", None), edge.hear("down", None));
        edge.solicit(&[&settings]);
        edge.learns("up").await;
        hub.learns("down").await;
        edge.say("up");
        hub.say("down");
        assert_eq!(up.until("up").await, ["up"]);
        assert_eq!(down.until("down").await, ["down"]);
        assert_eq!(
            edge.hub.leaves.snapshots()[0].compression == "off",
            mode == Compression::Off
        );

        edge.solicit(&[]);
        eventually("interest ends with the link", || {
            !hub.has_interest("down") && !edge.has_interest("up")
        })
        .await;
    }
}

#[tokio::test]
async fn interest_is_announced_without_the_leafnodes_own() {
    let hub = Server::named("HUB").await;
    let settings = hub.accept_leaves(|_| {}).await;
    let mut one = bound_leaf(&settings, r#"{"cluster":"one"}"#).await;
    let mut sibling = bound_leaf(&settings, r#"{"cluster":"one"}"#).await;
    let mut other = bound_leaf(&settings, r#"{"cluster":"other"}"#).await;
    one.send("LS+ a\r\nLS+ work q 2\r\n").await;
    other.expect("LS+ a\r\nLS+ work q 2\r\n").await;
    other.send("LS+ work q 3\r\n").await;
    sibling.expect("LS+ work q 3\r\n").await;
    sibling.send("LS+ work q 5\r\nLMSG a 0\r\n\r\n").await;
    other.expect("LS+ work q 7\r\n").await;
    one.expect("LS+ work q 3\r\n").await;
    one.sync().await;
    drop(one);
    let mut lines = [other.line().await, other.line().await];
    lines.sort();
    assert_eq!(lines, ["LS+ work q 5\r\n", "LS- a\r\n"]);
}

#[tokio::test]
async fn a_hub_that_advertises_nothing_sends_an_empty_list() {
    let hub = Server::named("HUB").await;
    let settings = hub
        .accept_leaves(|options| options.configured.no_advertise = true)
        .await;
    let stream = TcpStream::connect(("127.0.0.1", settings.urls[0].port)).await;
    let info = Client::new(stream.unwrap()).info().await;
    assert_eq!(info["leafnode_urls"], serde_json::json!([]));
}

#[tokio::test]
async fn isolation_holds_across_routes() {
    let first = Server::in_cluster("H1", "hub", &[]).await;
    let second = Server::in_cluster("H2", "hub", &[&first]).await;
    let settings = (
        first.accept_leaves(|_| {}).await,
        second
            .accept_leaves(|options| options.configured.isolate = true)
            .await,
    );
    let (edge, isolated) = (Server::named("EDGE").await, Server::named("ISOLATED").await);
    edge.hear("of.edge", None);
    edge.solicit(&[&settings.0]);
    isolated.solicit(&[&settings.1]);
    second.learns("of.edge").await;
    first.hear("of.hub", None);
    isolated.learns("of.hub").await;
    assert!(!isolated.has_interest("of.edge"));
}

#[tokio::test]
async fn a_clustered_leafnode_gets_a_mapped_message_once() {
    let hub = Server::named("HUB").await;
    let settings = hub.accept_leaves(|_| {}).await;
    let first = Server::in_cluster("E1", "edge", &[]).await;
    let second = Server::in_cluster("E2", "edge", &[&first]).await;
    let heard = second.hear("inside", None);
    let ends = [&first, &second].map(|server| server.hear("end", None));
    for server in [&first, &second] {
        server
            .hub
            .router
            .set_mappings("$G", &[mapping("outside", "inside")])
            .unwrap();
        server.solicit(&[&settings]);
    }
    first.learns("inside").await;
    eventually("both links", || {
        let links = hub.hub.leaves.snapshots();
        let router = &hub.hub.router;
        let by_link = router.link_subscriptions(&router.accounts(), |_| true);
        let has_all = |id: u64| {
            ["outside", "end"].map(|wanted| {
                let mut subs = by_link.get(&id).into_iter().flatten();
                subs.any(|sub| sub.snapshot().subject == wanted)
            })
        };
        links.len() == 2
            && links
                .iter()
                .all(|link| has_all(link.connection.cid) == [true; 2])
    })
    .await;
    for _ in 0..50 {
        hub.say("outside");
    }
    hub.say("end");
    for end in &ends {
        assert_eq!(end.until("end").await, ["end"]);
    }
    // Behind what the first server forwarded.
    let routed = second.hear("routed", None);
    first.learns("routed").await;
    first.say("routed");
    routed.until("routed").await;
    assert_eq!(heard.count(), 50);
}

#[tokio::test]
async fn a_server_of_a_clustered_leafnode_answers_while_its_own_link_is_down() {
    let hub = Server::named("HUB").await;
    let settings = hub.accept_leaves(|_| {}).await;
    let linked = Server::in_cluster("E1", "edge", &[]).await;
    let unlinked = Server::in_cluster("E2", "edge", &[&linked]).await;
    // A client that is there before would be told of the route.
    linked.hear("routed", None);
    unlinked.learns("routed").await;
    let mut service = unlinked.modern().await;
    service.send("SUB inside 1\r\n").await;
    linked.learns("inside").await;
    linked
        .hub
        .router
        .set_mappings("$G", &[mapping("outside", "inside")])
        .unwrap();
    linked.solicit(&[&settings]);
    hub.learns("outside").await;
    let mut requester = hub.modern().await;
    requester
        .send("SUB inbox 1\r\nPUB outside inbox 0\r\n\r\n")
        .await;
    service.expect("MSG inside 1 inbox 0\r\n\r\n").await;
    service.send("PUB inbox 2\r\nok\r\n").await;
    requester.expect("MSG inbox 1 2\r\nok\r\n").await;
}

#[tokio::test]
async fn an_imported_stream_reaches_a_leafnode_once_under_its_new_name() {
    let hub = Server::named("HUB").await;
    let export = Export {
        kind: ShareKind::Stream,
        subject: "news.>".to_owned(),
        access: Access::Public,
        responses: Default::default(),
        response_threshold: Export::RESPONSE_THRESHOLD,
        latency: None,
        allow_trace: false,
    };
    let import = Import {
        kind: ShareKind::Stream,
        account: "A".to_owned(),
        subject: "news.>".to_owned(),
        local: Some("a.>".to_owned()),
        share: false,
        allow_trace: false,
        activation: None,
    };
    hub.hub.router.set_sharing(
        "A",
        Sharing {
            exports: vec![export],
            ..Sharing::default()
        },
    );
    hub.hub.router.set_sharing(
        "$G",
        Sharing {
            imports: vec![import],
            ..Sharing::default()
        },
    );
    let mut leaf = bound_leaf(&hub.accept_leaves(|_| {}).await, "{}").await;
    leaf.send("LS+ a.*\r\nLS+ a.b\r\nLS+ a.b q 1\r\n").await;
    leaf.sync().await;
    hub.say_in("A", "news.b");
    leaf.expect("LMSG a.b | q 0\r\n\r\n").await;
    leaf.sync().await;
}

#[tokio::test]
async fn a_loop_is_named_and_broken() {
    let (one, two) = (Server::named("ONE").await, Server::named("TWO").await);
    let settings = (
        one.accept_leaves(|_| {}).await,
        two.accept_leaves(|_| {}).await,
    );
    let three = Server::named("THREE").await;
    two.solicit(&[&settings.0]);
    three.solicit(&[&settings.0, &settings.1]);
    eventually("the loop is found", || {
        let remotes = [two.hub.leaves.remotes(), three.hub.leaves.remotes()].concat();
        remotes.iter().any(|remote| {
            remote
                .error
                .starts_with("Loop detected for leafnode account=\"$G\" between")
        })
    })
    .await;
}

#[tokio::test]
async fn two_servers_that_dial_each_other_are_a_loop() {
    let (one, two) = (Server::named("ONE").await, Server::named("TWO").await);
    let settings = (
        one.accept_leaves(|_| {}).await,
        two.accept_leaves(|_| {}).await,
    );
    one.solicit(&[&settings.1]);
    two.solicit(&[&settings.0]);
    eventually("the loop is found", || {
        two.hub.leaves.remotes()[0]
            .error
            .starts_with("Loop detected")
    })
    .await;
    let heard = two.hear("a.*", None);
    one.learns("a.1").await;
    one.say("a.1");
    one.say("a.2");
    assert_eq!(heard.until("a.2").await.len(), 2);
    assert!(one.hub.leaves.remotes()[0].is_connected);
}

#[tokio::test]
async fn an_older_link_survives_a_loop_that_is_broken_elsewhere() {
    let hub = Server::named("HUB").await;
    let mut leaf = bound_leaf(&hub.accept_leaves(|_| {}).await, "{}").await;
    let marker = hub.hub.router.account("$G").loop_marker().to_owned();
    // The link's age is the input.
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    leaf.send(format!("LS+ {marker}\r\nLS- {marker}\r\n")).await;
    leaf.sync().await;
    leaf.send(format!("LS+ {marker}\r\n")).await;
    assert!(leaf.line().await.starts_with("-ERR 'Loop detected"));
}

#[tokio::test]
async fn a_leafnode_reaches_only_what_its_user_may() {
    let only = |subject: &str| SubjectRules {
        allow: Some(vec![subject.to_owned()]),
        deny: Vec::new(),
    };
    let rules = PermissionRules {
        publish: only("up.>"),
        subscribe: only("down.>"),
        allow_responses: None,
        has_private_inboxes: false,
        is_confined: false,
    };
    let hub = Server::with(
        options("HUB"),
        Users {
            users: vec![("edge", "$G", rules)],
        },
    )
    .await;
    let settings = hub.accept_leaves(|_| {}).await;
    let heard = hub.hear(">", None);
    hub.hear("secret", None);
    let mut leaf = bound_leaf(
        &settings,
        r#"{"user":"edge","is_hub":true,"deny_pub":["down.no"]}"#,
    )
    .await;
    leaf.expect("LS+ >\r\n").await;
    leaf.send("LS+ >\r\n").await;
    leaf.sync().await;
    for subject in ["secret", "down.no", "down.yes"] {
        hub.say(subject);
    }
    leaf.expect("LMSG down.yes 0\r\n\r\n").await;
    // A prefix in its reply subject must not divert what is published here.
    leaf.send("LMSG $JS.LEADER.x 0\r\n\r\nLMSG $JS.API.INFO 0\r\n\r\nLMSG up.a _GR_.aaaaaa.bbbbbb.down.x 0\r\n\r\n").await;
    leaf.sync().await;
    hub.say("down.x");
    leaf.expect("LMSG down.x 0\r\n\r\n").await;
    leaf.send("LMSG forbidden 0\r\n\r\n").await;
    assert_eq!(
        error_of(leaf).await,
        "Permissions Violation for Publish to \"forbidden\""
    );
    assert_eq!(
        heard.all(),
        ["secret", "down.no", "down.yes", "up.a", "down.x"]
    );
}

#[tokio::test]
async fn a_refused_leafnode_is_told_why() {
    let mut options = options("HUB");
    options.cluster = Some(crate::support::cluster());
    let hub = Server::with(
        options,
        Users {
            users: vec![("edge", "$G", PermissionRules::default())],
        },
    )
    .await;
    let settings = hub
        .accept_leaves(|options| options.configured.min_version = Some("2.10.0".to_owned()))
        .await;
    let good = r#""user":"edge","version":"2.10.1""#;
    for (connect, then, reason) in [
        (
            r#""user":"other""#.to_owned(),
            "",
            "Authorization Violation",
        ),
        (
            r#""lang":"go""#.to_owned(),
            "",
            "attempted to connect to leaf node port",
        ),
        (
            r#""gateway":"g""#.to_owned(),
            "",
            "Rejecting connection from gateway",
        ),
        (
            r#""user":"edge","version":"2.9.22""#.to_owned(),
            "",
            "connection rejected since minimum version",
        ),
        (
            format!(r#"{good},"cluster":"test""#),
            "",
            "remote leafnode has same cluster name",
        ),
        (
            format!(r#"{good},"deny_pub":["a..b"]"#),
            "",
            "invalid subject",
        ),
        (
            good.to_owned(),
            "LMSG a 99999999\r\n",
            "Maximum Payload Violation",
        ),
        (good.to_owned(), "LS+ a q\r\n", "malformed"),
        (
            good.to_owned(),
            "PUB a 0\r\n\r\n",
            "Unknown Protocol Operation",
        ),
    ] {
        let mut leaf = raw_leaf(&settings, &format!("{{{connect}}}")).await;
        leaf.send(then).await;
        let error = error_of(leaf).await;
        assert!(error.starts_with(reason), "{connect} {then}: {error}");
    }
    let edge = Server::named("EDGE").await;
    let mut wrong = settings.clone();
    wrong.urls[0].port = hub.clients.port();
    edge.solicit(&[&wrong]);
    eventually("the reason", || {
        edge.hub.leaves.remotes()[0].error == "attempted to connect to wrong port"
    })
    .await;
}

#[tokio::test]
async fn a_reconnecting_leafnode_replaces_its_stale_link() {
    let hub = Server::named("HUB").await;
    let settings = hub.accept_leaves(|_| {}).await;
    let limits = sockets::AccountLimits {
        max_leafnodes: 1,
        ..Default::default()
    };
    hub.hub.update_account("$G", &limits);
    let connect = r#"{"name":"edge","remote_account":"$G"}"#;
    let stale = bound_leaf(&settings, connect).await;
    let _fresh = bound_leaf(&settings, connect).await;
    assert_eq!(
        error_of(stale).await,
        "Duplicate Remote LeafNode Connection"
    );
    let another = raw_leaf(&settings, r#"{"name":"other"}"#).await;
    assert_eq!(
        error_of(another).await,
        "maximum account active connections exceeded"
    );
}

#[tokio::test]
async fn a_leafnode_replaces_its_dead_link_to_another_server() {
    let first = Server::in_cluster("H1", "hub", &[]).await;
    let settings = first.accept_leaves(|_| {}).await;
    let connect = r#"{"name":"edge","remote_account":"$G"}"#;
    let mut dead = bound_leaf(&settings, connect).await;
    dead.send("LS+ work q 1\r\n").await;
    let second = Server::in_cluster("H2", "hub", &[&first]).await;
    second.learns("work").await;
    let _fresh = raw_leaf(&second.accept_leaves(|_| {}).await, connect).await;
    assert_eq!(error_of(dead).await, "Duplicate Remote LeafNode Connection");
    eventually("its interest is withdrawn", || !second.has_interest("work")).await;
}

#[tokio::test]
async fn a_leafnode_moves_to_a_discovered_server() {
    let first = Server::in_cluster("H1", "hub", &[]).await;
    let second = Server::in_cluster("H2", "hub", &[&first]).await;
    let settings = first.accept_leaves(|_| {}).await;
    let port = second.accept_leaves(|_| {}).await.urls[0].port;
    eventually("the route has told the listener", || {
        first
            .hub
            .leaves
            .urls()
            .contains(&format!("127.0.0.1:{port}"))
    })
    .await;
    let edge = Server::named("EDGE").await;
    edge.solicit(&[&settings]);
    let hub_name = || {
        edge.hub
            .leaves
            .snapshots()
            .pop()
            .map(|link| link.remote.name)
    };
    eventually("the first link", || hub_name().as_deref() == Some("h1")).await;
    drop(first);
    eventually("the second link", || hub_name().as_deref() == Some("h2")).await;
}

#[tokio::test]
async fn a_leafnode_that_goes_silent_is_closed_as_stale() {
    let hub = Server::named("HUB").await;
    let settings = hub.accept_leaves(|_| {}).await;
    let mut leaf = bound_leaf(&settings, "{}").await;
    leaf.answer_ping().await;
    // Ordinary pings would take longer than the test's deadline.
    let error = tokio::time::timeout(DEADLINE, error_of(leaf)).await;
    assert_eq!(error.unwrap(), "Stale Connection");
}

#[tokio::test]
async fn a_message_above_the_hubs_limit_is_dropped_and_the_link_stays() {
    let mut small = options("HUB");
    small.limits.configured.max_payload = 1024;
    let hub = Server::with(small, Users::default()).await;
    let edge = Server::named("EDGE").await;
    let heard = hub.hear("up.*", None);
    edge.solicit(&[&hub.accept_leaves(|_| {}).await]);
    edge.learns("up.large").await;
    let mut client = edge.modern().await;
    let large = format!("PUB up.large 100000\r\n{}\r\n", "x".repeat(100_000));
    client.send(&large).await;
    client.send("PUB up.small 0\r\n\r\n").await;
    assert_eq!(heard.until("up.small").await, ["up.small"]);

    // A round trip after the reload ensures that the edge has the new limit.
    hub.hub.set_limits(options("HUB").limits);
    edge.hear("there", None);
    hub.learns("there").await;
    hub.hear("back", None);
    edge.learns("back").await;
    client.send(&large).await;
    heard.until("up.large").await;
}
