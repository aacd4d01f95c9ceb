//! The cost of an operation does not grow with the state that it does not concern.

use std::sync::Arc;

use routing::{
    Router, RouterOptions,
    connection::{Connection, NewConnection},
    delivery::{Delivery, OriginKind, Publish, SubscriptionId},
    link::{Dialect, Link, Site},
    mappings::{Destination, Mapping},
    outbound::Writer,
    policy::LinkKind,
    publisher::Publisher,
    sharing::{Access, Export, Import, ShareKind, Sharing},
    subscription::{NewSub, Remote, Sub, Target},
};
use subject::work;

fn router() -> Arc<Router> {
    Router::new(RouterOptions {
        server_name: "S".to_owned(),
        cluster_name: None,
        system_account: "$SYS".to_owned(),
        no_match_cache: false,
        mesh: Arc::default(),
        memory: Default::default(),
    })
}

/// `steps` builds state of the given size, and measures an operation beside it.
fn assert_flat(steps: impl Fn(&Arc<Router>, usize) -> u64) {
    let [small, large] = [50, 500].map(|size| steps(&router(), size));
    assert!(
        small > 0 && 2 * large <= 3 * small,
        "{small} steps, and {large} at ten times the size"
    );
}

fn subscribe(router: &Router, subject: &str) -> SubscriptionId {
    router.subscribe("A", subject, None, Arc::new(|_: &Delivery<'_>| {}))
}

fn message(subject: &str) -> Publish<'_> {
    Publish {
        subject: subject.as_bytes(),
        ..Publish::default()
    }
}

fn connection(router: &Router, kind: OriginKind) -> Arc<Connection> {
    Connection::new(NewConnection {
        id: router.next_id(),
        kind,
        peer: ([127, 0, 0, 1], 0).into(),
        socket: None,
        memory: router.account("A").share().clone(),
        max_pending: 64 << 20,
        tls: None,
        nonce: Box::default(),
    })
}

fn leafnode(router: &Router) -> Arc<Link> {
    Arc::new(Link {
        connection: connection(router, OriginKind::Leaf),
        kind: LinkKind::Spoke,
        dialect: Dialect::Leaf {
            site: Site::new(router.next_id().to_string().as_bytes()),
            is_trusted: false,
            is_isolated: true,
            returns_markers: false,
            ingress_group: None,
            max_message: usize::MAX.into(),
        },
        filter: Default::default(),
        has_headers: true,
        reply_hash: Default::default(),
    })
}

/// A new leafnode with members of a queue group on `jobs`.
fn remote_workers(router: &Router, weight: u32) -> Arc<Connection> {
    let link = leafnode(router);
    router.account("A").insert(&Sub::new(NewSub {
        target: Target::Link(Remote {
            link: link.clone(),
            site: link.site().cloned(),
        }),
        subject: b"jobs",
        queue: b"q",
        sid: b"",
        deny: None,
        weight,
        gossip: true,
    }));
    link.connection.clone()
}

#[test]
fn a_queue_group_across_leafnodes() {
    assert_flat(|router, size| {
        let light = Vec::from_iter((0..size).map(|_| remote_workers(router, 1)));
        let heavy = remote_workers(router, size as u32);
        let publish = || assert!(router.publish(&router.account("A"), &message("jobs")));
        publish();
        let steps = work::measure(|| (0..1000).for_each(|_| publish()));
        assert!((350..650).contains(&heavy.out.lock().messages));
        // The last eligible one is found, however unlikely it is drawn.
        for other in light[1..].iter().chain([&heavy]) {
            other.close(wire::CloseReason::ClientClosed);
        }
        publish();
        steps
    });
}

#[test]
fn a_batch_looks_up_each_run_of_subjects_once_and_sees_changes() {
    let router = router();
    let (account, inner) = (router.account("A"), router.clone());
    subscribe(&router, "a");
    let subscribe_late = move |_: &Delivery<'_>| _ = subscribe(&inner, "late");
    router.subscribe("A", "trigger", None, Arc::new(subscribe_late));
    let missed =
        |subjects: &[&str]| Publisher::new(&account).publish_all(subjects, |it| message(it));
    assert_eq!(missed(&["a", "a", "b", "a"]), [2]);
    assert_eq!(account.lookups().matches, 3);
    assert_eq!(missed(&["late", "trigger", "late"]), [0]);
}

#[test]
fn an_inbox_beside_watchers() {
    assert_flat(|router, size| {
        for number in 0..size {
            router.watch_interest(
                "A",
                &format!("_INBOX.{number}"),
                Arc::new(|| work::add(1000)),
            );
        }
        let steps = |filter| work::measure(|| _ = subscribe(router, filter));
        assert_eq!(steps("*.7") / 1000, 1, "one watcher is called");
        steps("_INBOX.new.*")
    });
}

#[test]
fn a_subscription_that_is_no_news_to_leafnodes() {
    assert_flat(|router, size| {
        (0..size).for_each(|_| assert!(router.account("A").attach_leaf(&leafnode(router))));
        subscribe(router, "a");
        work::measure(|| {
            router.unsubscribe(subscribe(router, "a"));
            remote_workers(router, 1);
        })
    });
}

#[test]
fn a_subject_beside_mappings() {
    assert_flat(|router, size| {
        let mappings = (0..size).map(|number| Mapping {
            source: format!("from.{number}.*"),
            destinations: vec![Destination {
                subject: "to.$1".to_owned(),
                weight_percent: 100,
                cluster: None,
            }],
        });
        router.set_mappings("A", &Vec::from_iter(mappings)).unwrap();
        let last = format!("from.{}.x", size - 1);
        work::measure(|| {
            assert_eq!(
                router.account("A").mapped(last.as_bytes()).unwrap(),
                b"to.x"
            )
        })
    });
}

/// Exports the stream `<exporter>.>`.
fn export(router: &Arc<Router>, exporter: &str, access: Access) {
    let exports = vec![Export {
        kind: ShareKind::Stream,
        subject: format!("{exporter}.>"),
        access,
        responses: Default::default(),
        response_threshold: Export::RESPONSE_THRESHOLD,
        latency: None,
        allow_trace: false,
    }];
    router.set_sharing(
        exporter,
        Sharing {
            exports,
            ..Sharing::default()
        },
    );
}

#[test]
fn an_exporter_and_a_subscription_beside_other_imports() {
    assert_flat(|router, size| {
        let imports = (0..size).map(|number| Import {
            kind: ShareKind::Stream,
            account: format!("E{number}"),
            subject: format!("E{number}.*"),
            local: None,
            share: false,
            allow_trace: false,
            activation: None,
        });
        router.set_sharing(
            "A",
            Sharing {
                imports: imports.collect(),
                ..Sharing::default()
            },
        );
        subscribe(router, ">");
        (0..size).for_each(|number| export(router, &format!("E{number}"), Access::Public));
        let shadows = || router.account("E7").subscriptions();
        let steps = work::measure(|| {
            let id = subscribe(router, "E7.a");
            export(router, "E7", Access::Accounts(Vec::new()));
            assert_eq!(shadows(), 0);
            export(router, "E7", Access::Public);
            assert_eq!(shadows(), 2);
            router.unsubscribe(id);
            assert_eq!(shadows(), 1);
        });
        assert_eq!(router.account("E8").changes(), (1, 0));
        steps
    });
}

#[test]
fn the_members_of_an_account_beside_other_clients() {
    assert_flat(|router, size| {
        for number in 0..size {
            let client = connection(router, OriginKind::Client);
            for account in ["A", if number < 3 { "A" } else { "B" }] {
                client.set_account(&mut client.facts.lock(), Some(router.account(account)));
            }
            router.add_client(&client);
        }
        work::measure(|| assert_eq!(router.members(&router.account("A")).len(), 3))
    });
}

#[test]
fn accounts_without_pending_responses_are_not_visited() {
    let router = router();
    router.account("A").responses();
    assert_eq!(work::measure(|| router.expire_responses()), 0);
}

#[test]
fn link_traffic_is_added_once_for_a_batch() {
    let router = router();
    let account = router.account("A");
    remote_workers(&router, 1);
    let sent = || {
        account
            .link_traffic(LinkKind::Spoke)
            .outbound
            .load()
            .messages
    };
    router.batch(|| {
        (0..3).for_each(|_| assert!(router.publish(&account, &message("jobs"))));
        assert_eq!(sent(), 0);
    });
    assert_eq!(sent(), 3);
}

#[test]
fn an_account_counts_what_its_clients_are_sent_once() {
    let router = router();
    let (account, client) = (router.account("A"), connection(&router, OriginKind::Client));
    client.set_account(&mut client.facts.lock(), Some(account.clone()));
    let sent = || account.sent_to_clients.load().messages;
    client.out.lock().messages += 2;
    client.out.lock().take_for(Writer::Writing);
    assert_eq!(sent(), 2);
    client.out.lock().messages += 1;
    client.set_account(&mut client.facts.lock(), None);
    assert_eq!(sent(), 3);
}
