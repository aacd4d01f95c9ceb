//! The modules of the broker's larger crates depend on each other in one direction only.

use std::path::Path;

/// Each module may use those before it. Those that a `+` joins are one layer, and may use each other.
///
/// Only the core of `routing` is such a layer, by design. `Account`, `Sub`, `Connection` and `Link` point to each other,
/// and delivery re-enters itself: imports and trace reports publish new messages.
const LAYERS: [(&str, &str); 4] = [
    (
        "engine",
        "activity blocking memory bus clock encrypt executions foreign format level random tasks batches archive env meta peer replica \
         leader identity cluster recovery health federation router api engine testing lib",
    ),
    (
        "hub",
        "address auth close linger options panics stream compressed encrypted websocket shared transport login drive accept \
         link route client gateway leaf mqtt websocket_listener hub lib",
    ),
    (
        "routing",
        "claimed remote_counts liveness lookups traffic memory permission policy rate rate_limits reserved reply_routes worklist \
         account + backlog + backpressure + outbound + batch + connection + deliver + delivery + ingress + interest + link + mappings + mesh + \
         protocol_log + publisher + router + sharing + snapshot + subs + subscription + trace lib",
    ),
    (
        "server",
        "archive bootstrap bus callout descriptors fencing files https limits listen logging memory operators server_url sharing \
         signals sizing system_account transport uplinks varz warnings mqtt websocket token_issuers auth_rules auth domain accounts routes \
         gateways leafnodes client_port links jetstream switch monitoring claims listeners trust reload start check lib main",
    ),
];

/// The first name of each path that follows `crate::`, also of those in a group.
fn used_modules(code: &str) -> Vec<&str> {
    let mut paths = Vec::new();
    for rest in code.split("crate::").skip(1) {
        let mut depth = 0;
        for (at, letter) in rest.char_indices() {
            depth += i32::from(letter == '{') - i32::from(letter == '}');
            if depth == 0 {
                break;
            }
            if depth == 1 && matches!(letter, '{' | ',') {
                paths.push(rest[at + 1..].trim_start());
            }
        }
        paths.push(rest);
    }
    let names = paths.into_iter().filter_map(|path| {
        path.split(|it: char| !it.is_alphanumeric() && it != '_')
            .next()
    });
    names.filter(|name| !name.is_empty()).collect()
}

fn check(path: &Path, module: &str, rank: &dyn Fn(&str) -> Option<usize>) {
    if path.is_dir() {
        return path
            .read_dir()
            .unwrap()
            .for_each(|entry| check(&entry.unwrap().path(), module, rank));
    }
    if path.ends_with("tests.rs") {
        return;
    }
    let own = rank(module).unwrap_or_else(|| panic!("{} is in no layer", path.display()));
    let source = std::fs::read_to_string(path).unwrap();
    let code = source.lines().take_while(|line| *line != "mod tests {");
    let code: String = code.filter(|line| !line.trim().starts_with("//")).collect();
    for used in used_modules(&code) {
        let layer = rank(used);
        assert!(
            layer.is_some_and(|it| it <= own),
            "{} uses crate::{used}",
            path.display()
        );
    }
}

#[test]
fn no_module_uses_a_higher_one() {
    for (name, layers) in LAYERS {
        let layers = layers.replace(" + ", "+");
        let position = |module: &str| {
            layers
                .split(' ')
                .position(|layer| layer.split('+').any(|it| it == module))
        };
        // What is not a module is an export. `server` exports only what it defines at its root.
        let exporter = match name {
            "routing" => "router",
            "server" => "archive",
            same => same,
        };
        let rank = |module: &str| position(module).or(position(exporter));
        let source = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("..")
            .join(name)
            .join("src");
        for entry in source.read_dir().unwrap() {
            let path = entry.unwrap().path();
            let module = path.file_stem().unwrap().to_str().unwrap();
            assert!(
                position(module).is_some(),
                "{name}::{module} is in no layer"
            );
            check(&path, module, &rank);
        }
    }
}

#[test]
fn groups_of_imports_are_read() {
    let code = "use crate::{a::{B, c}, d};use crate::e::F;";
    assert_eq!(used_modules(code), ["a", "d", "e"]);
}
