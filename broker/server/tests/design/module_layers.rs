//! The modules of the broker's larger crates keep the order that the manual describes.

use crate::exceptions;
use crate::imports;
use crate::workspace::{CRATES, Crate};

/// Each module may use those before it. Those that a `+` joins are one layer, and may use each other.
///
/// Only the core of `routing` is such a layer. `Account`, `Sub`, `Connection` and `Link` point to each other,
/// and delivery re-enters itself: imports and trace reports publish new messages.
const LAYERS: [(&str, &str); 5] = [
    (
        "replicas",
        "activity blocking memory bus listening clock disk encrypt executions foreign format latency level random tasks turns batches archive env meta peer \
         replica leader",
    ),
    (
        "engine",
        "identity recovery health router api controllers engine",
    ),
    (
        "hub",
        "address rejections auth close linger options panics stream compressed encrypted websocket shared transport login drive accept \
         link route client gateway leaf mqtt websocket_listener hub",
    ),
    (
        "routing",
        "claimed remote_counts liveness lookups traffic memory permission policy rate rate_limits reply_routes worklist \
         account + backlog + backpressure + outbound + batch + connection + deliver + delivery + ingress + interest + link + mappings + mesh + \
         protocol_log + publisher + router + sharing + snapshot + subs + subscription + trace",
    ),
    (
        "server",
        "archive bootstrap bus callout descriptors fencing files https limits listen logging memory operators server_url sharing \
         signals sizing resident system_account transport uplinks varz warnings mqtt websocket token_issuers auth_rules auth domain accounts routes \
         gateways leafnodes client_port links jetstream switch monitoring claims listeners trust reload start check",
    ),
];

fn problems(one: &Crate, layers: &str) -> Vec<String> {
    let layers = layers.replace(" + ", "+");
    let rank = |module: &str| {
        layers
            .split(' ')
            .position(|layer| layer.split('+').any(|it| it == module))
    };
    let mut problems = Vec::new();
    for (module, used) in one.targets.iter().flat_map(|it| imports::graph(it)) {
        let Some(own) = rank(module) else {
            problems.push(format!("{}: {module} is in no layer", one.name));
            continue;
        };
        let higher = used.iter().filter(|it| rank(it) > Some(own));
        problems.extend(higher.map(|it| format!("{}: {module} uses {it}", one.name)));
    }
    problems
}

#[test]
fn no_module_uses_a_higher_one() {
    let all = LAYERS.map(|(name, layers)| {
        problems(
            CRATES.iter().find(|it| it.name == name).expect(name),
            layers,
        )
    });
    exceptions::assert_none(&all.concat());
}

#[test]
fn a_planted_use_and_an_unlisted_module_are_reported() {
    let planted = Crate::planted(
        "planted",
        &[
            ("lib.rs", "mod low; mod peer; mod high; mod new;"),
            ("low.rs", "use crate::{high, peer};"),
            ("peer.rs", "use crate::low;"),
            ("high.rs", ""),
            ("new.rs", ""),
        ],
    );
    assert_eq!(
        problems(&planted, "low + peer high"),
        ["planted: low uses high", "planted: new is in no layer"]
    );
}
