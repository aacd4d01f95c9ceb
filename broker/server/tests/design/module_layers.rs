//! The modules of the broker's larger crates keep the order that the manual describes.

use crate::exceptions;
use crate::imports;
use crate::workspace::{CRATES, Crate};

/// Each module may use those before it.
const LAYERS: [(&str, &str); 5] = [
    (
        "replicas",
        "activity blocking memory bus listening clock disk executions format latency random tasks turns batches archive encrypt env holders \
         replica leader",
    ),
    (
        "engine",
        "identity recovery health router api controllers engine",
    ),
    (
        "sockets",
        "address rejections auth close linger options panics unsent stream compressed encrypted websocket shared transport login drive accept \
         link route client gateway leaf mqtt websocket_listener hub",
    ),
    (
        "routing",
        "claimed client_info import_chain remote_counts liveness lookups traffic memory permission policy rate rate_limits reply_routes \
         link_filter mappings sharing_rules worklist outbound model protocol_log batch backpressure backlog link_codec interest \
         snapshot request_info deliver router trace ingress publisher sharing link",
    ),
    (
        "server",
        "archive bootstrap bus callout descriptors files https limits listen logging memory old_store operators sharing \
         signals sizing socket_memory resident runtime system_account store_location transport uplinks varz volume_id warnings mqtt websocket token_issuers auth_rules auth domain account_settings accounts snapshot routes \
         gateways leafnodes client_port links jetstream switch monitoring claims import listeners trust reload start check",
    ),
];

fn problems(one: &Crate, layers: &str) -> Vec<String> {
    let rank = |module: &str| layers.split(' ').position(|it| it == module);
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
            ("lib.rs", "mod low; mod middle; mod high; mod new;"),
            ("low.rs", "use crate::high;"),
            ("middle.rs", "use crate::low;"),
            ("high.rs", ""),
            ("new.rs", ""),
        ],
    );
    assert_eq!(
        problems(&planted, "low middle high"),
        ["planted: low uses high", "planted: new is in no layer"]
    );
}
