//! Routes that are compressed.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use sockets::{ClusterOptions, Compression, CompressionLevel as Level, Delivery, Publish};

use crate::{
    routes::{interest, meshed},
    support::{Server, Users, cluster_with, eventually, options},
    way::Way,
};

fn compressed(compression: Compression) -> ClusterOptions {
    cluster_with(|it| {
        it.compression = compression;
        // Often, to know the round trip, and patient, since answers wait behind messages.
        it.timeouts.ping_interval = Some(Duration::from_millis(300));
        it.timeouts.max_pings_out = Some(100);
    })
}

async fn member(id: &str, compression: Compression) -> Server {
    let mut options = options(id);
    options.cluster = Some(compressed(compression));
    Server::with(options, Users::default()).await
}

/// How the server compresses on the connection that carries `$G`.
fn shown(server: &Server) -> &'static str {
    let routes = server.hub.routes.snapshots();
    let carrier = routes
        .iter()
        .find(|route| route.connection.subscriptions > 0);
    carrier.map_or("no route", |route| route.compression)
}

/// Messages from one server reach the other one, the large and the small.
async fn talk(from: &Server, to: &Server) {
    let seen: Arc<Mutex<Vec<Vec<u8>>>> = Arc::default();
    let log = seen.clone();
    let handler = move |delivery: &Delivery<'_>| log.lock().push(delivery.payload().to_vec());
    let id = to
        .hub
        .router
        .subscribe("$G", "talk", None, Arc::new(handler));
    interest(from, "talk", true).await;
    let account = from.hub.router.account("$G");
    let expected: Vec<_> = [0, 1, 20_000, 80_000]
        .iter()
        .flat_map(|words| vec![b"some words. ".repeat(*words); 3])
        .collect();
    for payload in &expected {
        let message = Publish {
            subject: b"talk",
            payload,
            ..Publish::default()
        };
        from.hub.router.publish(&account, &message);
    }
    eventually("everything arrived", || seen.lock().len() == expected.len()).await;
    assert!(*seen.lock() == expected, "something else arrived");
    to.hub.router.unsubscribe(id);
    interest(from, "talk", false).await;
}

#[tokio::test]
async fn servers_agree_on_compression() {
    let modes = || {
        [
            (Compression::Off, "off"),
            (Compression::Accept, "accept"),
            (Compression::Always(Level::Fast), "s2_fast"),
            (Compression::Always(Level::Best), "s2_best"),
        ]
    };
    for (number, (ours, our_name)) in modes().into_iter().enumerate() {
        for (theirs, their_name) in modes().into_iter().skip(number) {
            let a = member("NA", ours.clone()).await;
            let b = member("NB", theirs).await;
            b.join(&[&a]);
            meshed(&[&a, &b]).await;
            talk(&a, &b).await;
            talk(&b, &a).await;
            let expected = match (our_name, their_name) {
                ("off", _) | ("accept", "accept") => ["off", "off"],
                ("accept", theirs) => [theirs, theirs],
                both => both.into(),
            };
            let mut keep = (a.modern().await, b.modern().await);
            keep.0.send("SUB shown 1\r\n").await;
            keep.1.send("SUB shown 1\r\n").await;
            interest(&a, "shown", true).await;
            interest(&b, "shown", true).await;
            let agreed = || [shown(&a), shown(&b)] == expected;
            eventually(
                &format!("{our_name} with {their_name}: {expected:?}"),
                agreed,
            )
            .await;
        }
    }
}

#[tokio::test]
async fn the_round_trip_decides_how_much_is_compressed() {
    let thresholds = [5, 20, 1000].map(Duration::from_millis).to_vec();
    let auto = compressed(Compression::Auto(thresholds));
    let (way, a) = Way::to_server("NA", auto).await;
    way.set_delay(Duration::from_millis(15));
    let b = member("NB", Compression::Accept).await;
    b.hub.routes.set_routes(&[way.url()]);
    meshed(&[&a, &b]).await;
    talk(&a, &b).await;
    let mut listener = b.modern().await;
    listener.send("SUB shown 1\r\n").await;
    eventually("a long way takes more", || shown(&a) == "s2_better").await;
    way.set_delay(Duration::ZERO);
    eventually("a short way takes none", || shown(&a) == "s2_uncompressed").await;
    talk(&a, &b).await;
}

#[tokio::test]
async fn compression_can_be_changed_while_servers_run() {
    let a = member("NA", Compression::Accept).await;
    let b = member("NB", Compression::Accept).await;
    b.join(&[&a]);
    meshed(&[&a, &b]).await;
    let mut listeners = (a.modern().await, b.modern().await);
    listeners.0.send("SUB shown 1\r\n").await;
    listeners.1.send("SUB shown 1\r\n").await;
    let both = async |expected: &str| {
        eventually(expected, || [shown(&a), shown(&b)] == [expected; 2]).await;
    };
    both("off").await;
    let peers = Arc::new(Mutex::new(Vec::new()));
    let log = peers.clone();
    a.hub
        .routes
        .on_change(Arc::new(move |event| log.lock().push(event.up)));
    for (mode, expected) in [
        (Compression::Always(Level::Fast), "s2_fast"),
        (Compression::Always(Level::Better), "s2_better"),
        (Compression::Off, "off"),
    ] {
        a.hub.routes.reconfigure(compressed(mode));
        both(expected).await;
        talk(&a, &b).await;
    }
    assert_eq!(*peers.lock(), [true], "no server was taken for gone");
}
