//! Streams and services that accounts share, and subject mappings.

use std::time::Duration;

use identity::PermissionRules;
use sockets::{
    Access, Destination, Export, Import, Latency, Mapping, ResponseKind, Sampling, ShareKind,
    Sharing,
};
use tokio::net::TcpStream;

use crate::support::{Client, MODERN, Server, Users, cluster, eventually, options};

/// Users of the same name as their account, in lower case.
pub fn users() -> Users {
    let user = |user, account| (user, account, PermissionRules::default());
    Users {
        users: vec![user("a", "A"), user("b", "B")],
    }
}

pub fn export(kind: ShareKind, subject: &str) -> Export {
    Export {
        kind,
        subject: subject.to_owned(),
        access: Access::Public,
        responses: ResponseKind::Singleton,
        response_threshold: Export::RESPONSE_THRESHOLD,
        latency: None,
        allow_trace: false,
    }
}

pub fn import(kind: ShareKind, subject: &str, local: Option<&str>) -> Import {
    Import {
        kind,
        account: "B".to_owned(),
        subject: subject.to_owned(),
        local: local.map(str::to_owned),
        share: false,
        allow_trace: false,
        activation: None,
    }
}

/// Lets A import everything of this kind that B exports under `subject`.
pub fn share(server: &Server, export: Export, import: Import) {
    let exports = Sharing {
        exports: vec![export],
        ..Sharing::default()
    };
    let imports = Sharing {
        imports: vec![import],
        ..Sharing::default()
    };
    // The import comes first, as it may with account tokens: it waits for its export.
    server.hub.router.set_sharing("A", imports);
    server.hub.router.set_sharing("B", exports);
}

async fn start() -> Server {
    Server::with(options("NTEST"), users()).await
}

pub async fn login(server: &Server, user: &str) -> Client<TcpStream> {
    let mut client = server.connect().await;
    let hello = MODERN.replace(
        "\"protocol\":1",
        &format!("\"protocol\":0,\"user\":\"{user}\""),
    );
    client.send(hello).await;
    client.sync().await;
    client
}

/// Reads a request and returns the subject its answer goes to.
async fn request(service: &mut Client<TcpStream>, subject: &str, payload: &str) -> String {
    let line = service.line().await;
    let reply = line
        .strip_prefix(&format!("HMSG {subject} 1 "))
        .and_then(|rest| rest.split(' ').next())
        .unwrap_or_else(|| panic!("no request on {subject}: {line:?}"));
    assert!(reply.starts_with("_R_."), "{line:?}");
    service.expect("NATS/1.0\r\n").await;
    let info = service.line().await;
    assert!(
        info.starts_with("Nats-Request-Info: {\"acc\":\"A\",\"rtt\":"),
        "{info:?}"
    );
    service.expect(format!("\r\n{payload}\r\n")).await;
    reply.to_owned()
}

#[tokio::test]
async fn an_imported_stream_is_heard_under_its_local_name() {
    let server = start().await;
    share(
        &server,
        export(ShareKind::Stream, "ev.*.*"),
        import(ShareKind::Stream, "ev.*.*", Some("from.b.$2.$1")),
    );
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    a.send("SUB from.b.2.* 7\r\nSUB other.> 8\r\n").await;
    a.sync().await;
    b.send("PUB ev.1.2 back 2\r\nhi\r\nPUB ev.1.3 2\r\nno\r\n")
        .await;
    a.expect("MSG from.b.2.1 7 back 2\r\nhi\r\n").await;
    a.send("UNSUB 7\r\n").await;
    a.sync().await;
    b.send("PUB ev.1.2 2\r\nhi\r\n").await;
    b.sync().await;
    a.sync().await;
}

#[tokio::test]
async fn one_member_of_a_queue_group_hears_an_imported_message_and_limits_count() {
    let server = start().await;
    share(
        &server,
        export(ShareKind::Stream, "ev"),
        import(ShareKind::Stream, "ev", None),
    );
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    a.send("SUB ev q 1\r\nSUB ev q 1\r\nUNSUB 1 2\r\n").await;
    a.sync().await;
    b.send("PUB ev 1\r\n1\r\nPUB ev 1\r\n2\r\nPUB ev 1\r\n3\r\n")
        .await;
    b.sync().await;
    a.expect("MSG ev 1 1\r\n1\r\nMSG ev 1 1\r\n2\r\n").await;
    a.sync().await;
}

#[tokio::test]
async fn subscriptions_follow_when_imports_change() {
    let server = start().await;
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    a.send("SUB > 1\r\n").await;
    a.sync().await;
    share(
        &server,
        export(ShareKind::Stream, "ev.>"),
        import(ShareKind::Stream, "ev.x", None),
    );
    b.send("PUB ev.x 1\r\n1\r\n").await;
    a.expect("MSG ev.x 1 1\r\n1\r\n").await;
    server.hub.router.set_sharing("B", Sharing::default());
    b.send("PUB ev.x 1\r\n2\r\n").await;
    b.sync().await;
    a.sync().await;
}

#[tokio::test]
async fn a_request_crosses_into_the_account_that_serves_it() {
    let server = start().await;
    share(
        &server,
        export(ShareKind::Service, "req.*"),
        import(ShareKind::Service, "req.*", Some("local.$1")),
    );
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    a.send("SUB in 1\r\nPUB local.x in 2\r\nhi\r\n").await;
    a.expect("HMSG in 1 39 39\r\nNATS/1.0 503\r\nNats-Subject: local.x\r\n\r\n\r\n")
        .await;
    b.send("SUB req.x 1\r\n").await;
    b.sync().await;
    a.send("PUB local.x in 2\r\nhi\r\n").await;
    let reply = request(&mut b, "req.x", "hi").await;
    b.send(format!(
        "PUB {reply} 3\r\nyes\r\nPUB {reply} 5\r\nagain\r\n"
    ))
    .await;
    b.sync().await;
    a.expect("MSG in 1 3\r\nyes\r\n").await;
    a.sync().await;
    // What is not exported any more is not there.
    server.hub.router.set_sharing("B", Sharing::default());
    a.send("PUB local.x in 0\r\n\r\n").await;
    a.expect("HMSG in 1 39 39\r\n").await;
}

#[tokio::test]
async fn who_imports_everything_does_not_send_answers_back() {
    let server = start().await;
    let exports = ["other.>", ">"].map(|subject| export(ShareKind::Service, subject));
    let imports = [
        import(ShareKind::Service, ">", None),
        import(ShareKind::Service, "other.>", Some("in.>")),
    ];
    let sharing = |exports: &[Export], imports: &[Import]| Sharing {
        exports: exports.to_vec(),
        imports: imports.to_vec(),
        ..Sharing::default()
    };
    server.hub.router.set_sharing("A", sharing(&[], &imports));
    server.hub.router.set_sharing("B", sharing(&exports, &[]));
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    b.send("SUB req 1\r\nSUB in.> 2\r\nSUB other.> 3\r\n").await;
    b.sync().await;
    a.send("SUB in.x 1\r\nPUB req in.x 2\r\nhi\r\n").await;
    let reply = request(&mut b, "req", "hi").await;
    b.send(format!("PUB {reply} 3\r\nyes\r\n")).await;
    a.expect("MSG in.x 1 3\r\nyes\r\n").await;
    // Another service may have it.
    assert!(b.line().await.starts_with("HMSG other.x 3 "));
    for _ in 0..3 {
        b.line().await;
    }
    b.expect("yes\r\n").await;
    b.sync().await;
}

#[tokio::test]
async fn an_answer_goes_where_its_subject_is_mapped() {
    let server = start().await;
    share(
        &server,
        export(ShareKind::Service, "req"),
        import(ShareKind::Service, "req", None),
    );
    let mapping = Mapping {
        source: "in".to_owned(),
        destinations: vec![Destination {
            subject: "elsewhere".to_owned(),
            weight_percent: 100,
            cluster: None,
        }],
    };
    server.hub.router.set_mappings("A", &[mapping]).unwrap();
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    b.send("SUB req 1\r\n").await;
    b.sync().await;
    a.send("SUB in 1\r\nSUB elsewhere 2\r\nPUB req in 2\r\nhi\r\n")
        .await;
    let reply = request(&mut b, "req", "hi").await;
    b.send(format!("PUB {reply} 3\r\nyes\r\n")).await;
    a.expect("MSG elsewhere 2 3\r\nyes\r\n").await;
}

#[tokio::test]
async fn an_empty_message_ends_an_answer_in_parts() {
    let server = start().await;
    let stream = Export {
        responses: ResponseKind::Stream,
        ..export(ShareKind::Service, "req")
    };
    share(&server, stream, import(ShareKind::Service, "req", None));
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    b.send("SUB req 1\r\n").await;
    b.sync().await;
    a.send("SUB in 1\r\nPUB req in 2\r\nhi\r\n").await;
    let reply = request(&mut b, "req", "hi").await;
    for part in ["1", "2", "", "late"] {
        b.send(format!("PUB {reply} {}\r\n{part}\r\n", part.len()))
            .await;
    }
    b.sync().await;
    a.expect("MSG in 1 1\r\n1\r\nMSG in 1 1\r\n2\r\nMSG in 1 0\r\n\r\n")
        .await;
    a.sync().await;
}

#[tokio::test]
async fn a_slow_service_is_reported_and_its_answer_comes_too_late() {
    let server = start().await;
    let slow = Export {
        response_threshold: Duration::from_millis(1),
        latency: Some(Latency {
            sampling: Sampling::Percent(100),
            subject: "took".to_owned(),
        }),
        ..export(ShareKind::Service, "req")
    };
    share(&server, slow, import(ShareKind::Service, "req", None));
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    b.send("SUB req 1\r\nSUB took 2\r\n").await;
    b.sync().await;
    a.send("SUB in 1\r\nPUB req in 2\r\nhi\r\n").await;
    let reply = request(&mut b, "req", "hi").await;
    assert!(b.line().await.starts_with("MSG took 2 "));
    let event: serde_json::Value = serde_json::from_str(&b.line().await).unwrap();
    assert_eq!(event["status"], 504);
    assert_eq!(event["requestor"]["acc"], "A");
    b.send(format!("PUB {reply} 4\r\nlate\r\n")).await;
    b.sync().await;
    a.sync().await;
}

async fn member(id: &str, seeds: &[&Server]) -> Server {
    let mut options = options(id);
    options.cluster = Some(cluster());
    let server = Server::with(options, users()).await;
    server.join(seeds);
    let connected = || server.hub.routes.peers().len() == seeds.len();
    eventually("routes are up", connected).await;
    server
}

#[tokio::test]
async fn requests_answers_and_streams_cross_accounts_and_servers() {
    let one = member("NA", &[]).await;
    let two = member("NB", &[&one]).await;
    for server in [&one, &two] {
        let kinds = [ShareKind::Service, ShareKind::Stream];
        let subject = |kind| match kind {
            ShareKind::Service => "req",
            ShareKind::Stream => "ev.>",
        };
        let imports = Sharing {
            imports: kinds.map(|kind| import(kind, subject(kind), None)).to_vec(),
            ..Sharing::default()
        };
        let exports = Sharing {
            exports: kinds.map(|kind| export(kind, subject(kind))).to_vec(),
            ..Sharing::default()
        };
        server.hub.router.set_sharing("A", imports);
        server.hub.router.set_sharing("B", exports);
    }
    let (mut a, mut b) = (login(&one, "a").await, login(&two, "b").await);
    b.send("SUB req 1\r\n").await;
    b.sync().await;
    let of_b = one.hub.router.account("B");
    eventually("interest is known", || {
        one.hub.router.has_interest(&of_b, "req")
    })
    .await;
    a.send("SUB in 1\r\nSUB ev.x 2\r\nPUB req in 2\r\nhi\r\n")
        .await;
    let reply = request(&mut b, "req", "hi").await;
    b.send(format!("PUB {reply} 3\r\nyes\r\n")).await;
    a.expect("MSG in 1 3\r\nyes\r\n").await;
    let of_b = two.hub.router.account("B");
    eventually("interest is known", || {
        two.hub.router.has_interest(&of_b, "ev.x")
    })
    .await;
    b.send("PUB ev.x 1\r\nx\r\n").await;
    a.expect("MSG ev.x 2 1\r\nx\r\n").await;
}

#[tokio::test]
async fn a_service_at_another_server_is_measured_there() {
    let one = member("NA", &[]).await;
    let two = member("NB", &[&one]).await;
    for server in [&one, &two] {
        let measured = Export {
            latency: Some(Latency {
                sampling: Sampling::Percent(100),
                subject: "took".to_owned(),
            }),
            ..export(ShareKind::Service, "req")
        };
        share(server, measured, import(ShareKind::Service, "req", None));
    }
    let (mut a, mut b) = (login(&one, "a").await, login(&two, "b").await);
    b.send("SUB req 1\r\nSUB took 2\r\n").await;
    b.sync().await;
    let of_b = one.hub.router.account("B");
    eventually("interest is known", || {
        one.hub.router.has_interest(&of_b, "took")
    })
    .await;
    a.send("SUB in 1\r\nPUB req in 2\r\nhi\r\n").await;
    let reply = request(&mut b, "req", "hi").await;
    b.send(format!("PUB {reply} 3\r\nyes\r\n")).await;
    a.expect("MSG in 1 3\r\nyes\r\n").await;
    assert!(b.line().await.starts_with("MSG took 2 "));
    let event: serde_json::Value = serde_json::from_str(&b.line().await).unwrap();
    assert_eq!(event["status"], 200);
    assert_eq!(event["responder"]["server"], "nb");
    assert_eq!(event["responder"]["acc"], "B");
    assert!(event["total"].as_u64() > Some(0));
}

#[tokio::test]
async fn what_is_published_goes_where_its_subject_is_mapped() {
    let server = start().await;
    let mapping = |source: &str, to: &str| Mapping {
        source: source.to_owned(),
        destinations: vec![Destination {
            subject: to.to_owned(),
            weight_percent: 100,
            cluster: None,
        }],
    };
    let mut a = login(&server, "a").await;
    a.send("SUB > 1\r\nPUB one 0\r\n\r\n").await;
    a.expect("MSG one 1 0\r\n\r\n").await;
    let mappings = [
        mapping("one", "two"),
        mapping("two", "three"),
        mapping("x.*.*", "y.$2.$1"),
    ];
    server.hub.router.set_mappings("A", &mappings).unwrap();
    a.send("PUB one 0\r\n\r\nPUB two 0\r\n\r\nPUB x.1.2 0\r\n\r\nPUB z 0\r\n\r\n")
        .await;
    for subject in ["two", "three", "y.2.1", "z"] {
        a.expect(format!("MSG {subject} 1 0\r\n\r\n")).await;
    }
    server.hub.router.set_mappings("A", &[]).unwrap();
    a.send("PUB one 0\r\n\r\n").await;
    a.expect("MSG one 1 0\r\n\r\n").await;
    assert!(
        server
            .hub
            .router
            .set_mappings("A", &[mapping("a", "b.{{nope(1)}}")])
            .is_err()
    );
}

#[tokio::test]
async fn a_literal_subject_can_be_imported_under_a_wildcard() {
    let server = start().await;
    let widen = |kind| {
        share(
            &server,
            export(kind, "out.*"),
            import(kind, "out.jobs", Some("in.*")),
        )
    };
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    widen(ShareKind::Stream);
    a.send("SUB in.x 7\r\n").await;
    a.sync().await;
    b.send("PUB out.x 2\r\nno\r\nPUB out.jobs 2\r\nhi\r\nSUB out.* 1\r\n")
        .await;
    b.sync().await;
    a.expect("MSG in.* 7 2\r\nhi\r\n").await;
    widen(ShareKind::Service);
    a.send("PUB in.y inbox 2\r\nhi\r\n").await;
    request(&mut b, "out.jobs", "hi").await;
}

#[tokio::test]
async fn the_system_account_exports_each_accounts_own_reports_by_default() {
    let server = start().await;
    let router = &server.hub.router;
    let is_active = |exporter: &str, report: &str| {
        let import = Import {
            account: exporter.to_owned(),
            ..import(
                ShareKind::Service,
                &format!("$SYS.REQ.ACCOUNT.{report}"),
                None,
            )
        };
        router.account("A");
        router.set_sharing(
            "A",
            Sharing {
                imports: vec![import.clone()],
                ..Sharing::default()
            },
        );
        router.export_behind("A", &import).is_some()
    };
    for report in ["B.CONNZ", "*.CONNZ", "PING.STATZ", "A.SUBSZ", "A.*"] {
        assert!(!is_active("$SYS", report), "{report}");
    }
    assert!(!is_active("B", "A.CONNZ"));
    assert!(is_active("$SYS", "A.STATZ") && is_active("$SYS", "A.CONNZ"));
    let private = Export {
        access: Access::Accounts(Vec::new()),
        ..export(ShareKind::Service, "$SYS.REQ.>")
    };
    router.set_sharing(
        "$SYS",
        Sharing {
            exports: vec![private],
            ..Sharing::default()
        },
    );
    assert!(!is_active("$SYS", "A.CONNZ"));
}

#[tokio::test]
async fn responses_and_snapshot_chunks_do_not_reach_jetstream_through_an_alias() {
    let server = start().await;
    let router = &server.hub.router;
    let exports = ["req", "$JS.>"]
        .map(|subject| export(ShareKind::Service, subject))
        .into();
    let imports = vec![
        import(ShareKind::Service, "req", None),
        import(ShareKind::Service, "$JS.>", Some("alias.>")),
    ];
    router.set_sharing(
        "B",
        Sharing {
            exports,
            ..Sharing::default()
        },
    );
    router.set_sharing(
        "A",
        Sharing {
            imports,
            ..Sharing::default()
        },
    );
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    b.send("SUB req 1\r\nSUB $JS.> 2\r\n").await;
    b.sync().await;
    for alias in ["alias.API.STREAM.PURGE.S", "alias.ACK.S.C.1.1.1.1.0"] {
        a.send(format!("PUB req {alias} 2\r\nhi\r\n")).await;
        let reply = request(&mut b, "req", "hi").await;
        b.send(format!("PUB {reply} 0\r\n\r\n")).await;
        b.sync().await;
    }
    for (reply, arrives) in [
        ("$JS.SNAPSHOT.ACK.S.1", false),
        ("", false),
        ("inbox", true),
    ] {
        let publish = sockets::Publish {
            subject: b"alias.API.STREAM.PURGE.S",
            reply: reply.as_bytes(),
            ..sockets::Publish::default()
        };
        assert_eq!(router.publish(&router.account("A"), &publish), arrives);
    }
}

#[tokio::test]
async fn a_request_cannot_pass_for_a_devices_captured_message() {
    let server = start().await;
    share(
        &server,
        export(ShareKind::Service, "svc"),
        import(ShareKind::Service, "svc", None),
    );
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    b.send("SUB svc 1\r\n").await;
    b.sync().await;
    let block = "NATS/1.0\r\nNats-Request-Info: {}\r\nNmqtt-Captured: 1\r\n\r\n";
    let (header_len, len) = (block.len(), block.len() + 2);
    a.send(format!("HPUB svc back {header_len} {len}\r\n{block}hi\r\n"))
        .await;
    request(&mut b, "svc", "hi").await;
}

#[tokio::test]
async fn a_pending_response_lasts_as_long_as_an_import_covers_its_request() {
    let server = start().await;
    let import_only = |subject: &str| {
        let streamed = Export {
            responses: ResponseKind::Stream,
            ..export(ShareKind::Service, "req.*")
        };
        share(&server, streamed, import(ShareKind::Service, subject, None));
    };
    import_only("req.*");
    let mut requester = login(&server, "a").await;
    let mut service = login(&server, "b").await;
    service.send("SUB req.* 1\r\n").await;
    service.sync().await;
    requester.send("SUB inbox 1\r\n").await;
    requester.send("PUB req.kept inbox 2\r\nhi\r\n").await;
    let kept = request(&mut service, "req.kept", "hi").await;
    requester.send("PUB req.ended inbox 2\r\nhi\r\n").await;
    let ended = request(&mut service, "req.ended", "hi").await;

    import_only("req.kept");
    service.send(format!("PUB {ended} 6\r\nsecret\r\n")).await;
    service.send(format!("PUB {kept} back 2\r\nok\r\n")).await;
    let response = requester.message().await.unwrap();
    assert_eq!(response.payload, "ok");

    server.hub.router.set_sharing("B", Sharing::default());
    for account in ["A", "B"] {
        let pending = server.hub.router.account(account).pending_responses();
        assert!(pending.is_empty(), "{account}: {pending:?}");
    }
}
