//! What gateways carry.

use std::time::Duration;

use e2e::until;

use crate::delivery::Want::{Each, Never};
use crate::lab::{Kind, Lab, cluster};
use crate::leaves::{SHARING, both, everywhere, hub, leaf, shared};
use crate::proxy::{Options, Proxy};
use crate::traffic::{exchange, no_responders, request, trace};
use crate::{Scenario, certificates};

/// Far more than a loaded machine adds to a round trip on loopback.
const DISTANT: Options = Options {
    delay: Duration::from_millis(150),
    is_http: false,
};

pub fn scenarios() -> Vec<Scenario> {
    vec![
        Scenario::new("gateway traffic", traffic),
        Scenario::new("gateway clusters", clusters),
        Scenario::new("gateway replies overtake interest", slow_interest),
        Scenario::new("gateway queue preference and failover", queues),
        Scenario::new("gateway imports and mappings", imports),
        Scenario::new("gateway discovery", discovery),
        Scenario::new("gateway TLS and authorization", secured),
        Scenario::new("gateway with leaves", leaves),
        Scenario::new("gateway with leaves and imports", leaves_and_imports),
        Scenario::new("gateway reconnects", reconnects),
        Scenario::new("gateway tracing", tracing),
    ]
}

/// The `gateway` block of the server `own` in the cluster `name`. `remotes` are cluster names and addresses.
pub fn gateway(name: &str, own: &str, remotes: &[(&str, &str)], options: &str) -> String {
    let entry = |(name, address): &(&str, &str)| {
        format!("{{ name: {name}, url: \"nats://<{address}>\" }}\n")
    };
    let remotes: String = remotes.iter().map(entry).collect();
    format!(
        "gateway {{ name: {name}, listen: \"<{own}.gateway>\"\ngateways: [{remotes}]\n{options}\n}}\n"
    )
}

/// Two single servers that know each other.
async fn pair(lab: &Lab, rest: &str) {
    for (kind, name, other) in [(lab.a, "east", "west"), (lab.b, "west", "east")] {
        let block = gateway(name, name, &[(other, &format!("{other}.gateway"))], "");
        lab.start(kind, name, &(block + rest)).await;
    }
}

/// The clusters `east` and `west`, of two servers each.
async fn two_clusters(lab: &Lab, rest: impl Fn(&str) -> String) {
    for (kind, name, other) in [(lab.a, "east", "west"), (lab.b, "west", "east")] {
        for own in [format!("{name}1"), format!("{name}2")] {
            let block = gateway(name, &own, &[(other, &format!("{other}1.gateway"))], "");
            lab.start(kind, &own, &(block + &cluster(name, 2, &own) + &rest(&own)))
                .await;
        }
    }
}

async fn traffic(lab: &Lab) {
    pair(lab, "").await;
    exchange(lab, "a@east", "a@west").await;
    exchange(lab, "b@east", "b@west").await;
}

async fn clusters(lab: &Lab) {
    two_clusters(lab, |_| String::new()).await;
    everywhere(lab, &["a@east1", "a@east2", "a@west1", "a@west2"]).await;
    exchange(lab, "a@east2", "a@west2").await;
    let (near, far) = (
        lab.subscribe("a@east2", "w q").await,
        lab.subscribe("a@west1", "w q").await,
    );
    lab.delivers("a@east1", "w", [Each(&near), Never(&far)])
        .await;
    lab.delivers("a@west2", "w", [Never(&near), Each(&far)])
        .await;
}

/// A single server that is reached through a proxy, and dials others through theirs.
async fn proxied(lab: &Lab, kind: Kind, name: &str, others: &[&str]) {
    let addresses: Vec<String> = others
        .iter()
        .map(|it| format!("{it}.gateway.via"))
        .collect();
    let remotes: Vec<_> = others
        .iter()
        .copied()
        .zip(addresses.iter().map(String::as_str))
        .collect();
    let options = format!("advertise: \"<{name}.gateway.via>\"");
    lab.start(kind, name, &gateway(name, name, &remotes, &options))
        .await;
}

/// The interest of `east` travels on the connection that `west` dialed, which is slower than the requests.
async fn slow_interest(lab: &Lab) {
    let _slow = Proxy::start_with(lab, "east.gateway", DISTANT).await;
    let _fast = Proxy::start(lab, "west.gateway").await;
    proxied(lab, lab.a, "east", &["west"]).await;
    proxied(lab, lab.b, "west", &["east"]).await;
    let back = lab.subscribe("a@east", "back").await;
    lab.delivers("a@west", "back", [Each(&back)]).await;
    request(
        lab,
        "a@east",
        "work",
        &lab.subscribe("a@west", "work").await,
    )
    .await;
}

async fn queues(lab: &Lab) {
    let _proxies = [
        Proxy::start(lab, "home.gateway").await,
        Proxy::start(lab, "near.gateway").await,
        Proxy::start_with(lab, "far.gateway", DISTANT).await,
    ];
    proxied(lab, lab.b, "far", &["home", "near"]).await;
    proxied(lab, lab.b, "near", &["home", "far"]).await;
    proxied(lab, lab.a, "home", &["far", "near"]).await;
    // nats-server takes a cluster for the nearest until its round trip is measured, and measures too little while pings overlap.
    until("both round trips are measured", async || {
        let gatewayz = lab.monitor("home", "gatewayz").await;
        let rtt = |name| gatewayz["outbound_gateways"][name]["connection"]["rtt"].as_str();
        let far = rtt("far").unwrap_or_default();
        let number = |unit| far.strip_suffix(unit)?.parse::<f64>().ok();
        let seconds = number("ms").map(|ms| ms / 1000.0).or(number("s"));
        let is_distant = seconds >= Some(2.0 * DISTANT.delay.as_secs_f64());
        let are_measured = is_distant && rtt("near").is_some_and(|rtt| !rtt.is_empty());
        are_measured.then_some(()).ok_or(gatewayz)
    })
    .await;
    let home = lab.subscribe("a@home", "work q").await;
    let near = lab.subscribe("a@near", "work q").await;
    let far = lab.subscribe("a@far", "work q").await;
    let plain = lab.subscribe("a@far", "work").await;
    lab.delivers(
        "a@home",
        "work",
        [Each(&home), Never(&near), Never(&far), Each(&plain)],
    )
    .await;
    home.unsubscribe().await;
    lab.delivers("a@home", "work", [Each(&near), Never(&far), Each(&plain)])
        .await;
    lab.kill("near");
    lab.delivers("a@home", "work", [Each(&far), Each(&plain)])
        .await;
}

async fn imports(lab: &Lab) {
    two_clusters(lab, |_| SHARING.to_owned()).await;
    everywhere(lab, &["a@east1", "a@east2", "a@west1", "a@west2"]).await;
    for (from, to) in [("east1", "west2"), ("west2", "east1"), ("east2", "west1")] {
        assert_eq!(shared(lab, from, to).await, ["B"]);
    }
    let (mapped, unmapped) = (
        lab.subscribe("a@west2", "new.*").await,
        lab.subscribe("a@west2", "old.*").await,
    );
    lab.delivers("a@east1", "old.x", [Each(&mapped), Never(&unmapped)])
        .await;
}

/// Two clusters know only a third, which knows nobody.
async fn discovery(lab: &Lab) {
    lab.start(lab.a, "seed", &gateway("seed", "seed", &[], ""))
        .await;
    for (kind, name) in [(lab.b, "east"), (lab.a, "west"), (lab.b, "north")] {
        lab.start(
            kind,
            name,
            &gateway(name, name, &[("seed", "seed.gateway")], ""),
        )
        .await;
    }
    everywhere(lab, &["a@seed", "a@east", "a@west", "a@north"]).await;
}

async fn secured(lab: &Lab) {
    let files = certificates::issue(lab, "gateway");
    let options = format!("tls {{ {files} }}\nauthorization {{ user: g, password: secret }}");
    for (kind, name, other) in [(lab.a, "east", "west"), (lab.b, "west", "east")] {
        let block = gateway(
            name,
            name,
            &[(other, &format!("{other}.gateway"))],
            &options,
        );
        lab.start(kind, name, &block.replace("nats://", "nats://g:secret@"))
            .await;
    }
    exchange(lab, "a@east", "a@west").await;
}

async fn leaves(lab: &Lab) {
    // nats-server requires a system account for this combination.
    let accounts = "system_account: SYS\n\
        accounts { SYS {}, A { users: [{user: a, password: p}] }, B { users: [{user: b, password: p}] } }";
    two_clusters(lab, |own| hub(own, "") + accounts).await;
    lab.start(lab.b, "left", &leaf(&both("east2.leaf"))).await;
    lab.start(lab.a, "right", &leaf(&both("west2.leaf"))).await;
    everywhere(
        lab,
        &[
            "a@left", "a@right", "a@east1", "a@west1", "a@east2", "a@west2",
        ],
    )
    .await;
    exchange(lab, "a@left", "a@west1").await;
    exchange(lab, "a@left", "a@right").await;
}

async fn leaves_and_imports(lab: &Lab) {
    let accounts = SHARING.replace("accounts {", "system_account: SYS\naccounts { SYS {}");
    two_clusters(lab, |own| hub(own, "") + &accounts).await;
    lab.start(lab.b, "left", &leaf(&both("east2.leaf"))).await;
    lab.start(lab.a, "right", &leaf(&both("west2.leaf"))).await;
    everywhere(lab, &["a@left", "a@right", "a@east1", "a@west1"]).await;
    for (from, to) in [
        ("left", "right"),
        ("right", "left"),
        ("left", "west1"),
        ("west1", "left"),
    ] {
        // A nats-server spoke names the link's account.
        let is_confined = [("left", lab.b), ("right", lab.a)].contains(&(to, Kind::Nats));
        let named = if is_confined { "A" } else { "B" };
        assert_eq!(shared(lab, from, to).await, [named], "from {from} to {to}");
    }
}

async fn reconnects(lab: &Lab) {
    let proxies = [
        Proxy::start(lab, "east.gateway").await,
        Proxy::start(lab, "west.gateway").await,
    ];
    proxied(lab, lab.a, "east", &["west"]).await;
    proxied(lab, lab.b, "west", &["east"]).await;
    let (old, member) = (
        lab.subscribe("a@west", "old").await,
        lab.subscribe("a@west", "old q").await,
    );
    lab.delivers("a@east", "old", [Each(&old), Each(&member)])
        .await;

    proxies.iter().for_each(Proxy::cut);
    no_responders(&lab.client("a@east").await, "old").await;
    let new = lab.subscribe("a@east", "new").await;
    proxies.iter().for_each(Proxy::heal);
    lab.delivers("a@west", "new", [Each(&new)]).await;

    lab.kill("east");
    proxied(lab, lab.a, "east", &["west"]).await;
    lab.delivers("a@east", "old", [Each(&old), Each(&member)])
        .await;
    no_responders(&lab.client("a@west").await, "new").await;
}

async fn tracing(lab: &Lab) {
    pair(lab, "").await;
    trace(lab, "a@east", "a@west", 2).await;
}
