//! No function is very long.

use std::collections::BTreeSet;

use crate::exceptions::{self, List};
use crate::tokens;
use crate::workspace::{CRATES, Crate};

/// From the line of `fn` to that of the closing brace.
const LINES_MAX: usize = 100;
/// Keeps the exceptions from growing without end.
const EXCEPTION_LINES_MAX: usize = 180;

/// The functions that are still too long, as `FILE:NAME`. Add none.
const EXCEPTIONS: List<'_> = &[
    ("bridge-spec", "validate.rs:validate_remotes"),
    ("consensus", "raft/replica/open.rs:open"),
    ("controller", "backup/worker.rs:work cluster.rs:run"),
    ("convert", "lib.rs:convert"),
    ("e2e", "upgrade/surface/literals.rs:list"),
    ("engine", "engine/peer_service.rs:handle_peer"),
    ("sockets", "leaf/establish.rs:bind"),
    (
        "kubernetes",
        "scenarios/backups.rs:back_up_under_load scenarios/platform.rs:pod_template \
         scenarios/tls.rs:renewed scenarios/token_login.rs:rotated",
    ),
    ("server", "jetstream.rs:start"),
    ("sim", "administration/operations.rs:request"),
];

fn problems(crates: &[Crate], list: List<'_>) -> Vec<String> {
    let (mut violations, mut problems) = (BTreeSet::new(), Vec::new());
    for one in crates {
        for file in one.files() {
            for at in (0..file.code.len()).filter(|at| file.code[*at].text == "fn") {
                let rest = &file.code[at..];
                // `fn(` starts a type.
                if rest[1].text == "(" {
                    continue;
                }
                let lines = rest[tokens::item_length(rest) - 1].line - rest[0].line + 1;
                let function = format!("{}:{}", file.path, rest[1].text);
                if lines > EXCEPTION_LINES_MAX {
                    problems.push(format!(
                        "{}: {function} has {lines} lines, too many even for an exception",
                        one.name
                    ));
                }
                if lines > LINES_MAX {
                    violations.insert((one.name.clone(), function));
                }
            }
        }
    }
    let fault = format!("has more than {LINES_MAX} lines");
    problems.extend(exceptions::compare(&violations, list, &fault));
    problems
}

#[test]
fn no_function_is_too_long() {
    exceptions::assert_none(&problems(&CRATES, EXCEPTIONS));
}

#[test]
fn planted_functions_and_a_stale_exception_are_reported() {
    let functions = [
        ("fits", 100),
        ("long", 101),
        ("listed", 180),
        ("grown", 181),
    ];
    let source = functions.map(|(name, lines)| {
        let body = "if a { f(\"}\"); }\n".repeat(lines - 2);
        format!("fn {name}<A, B>(a: [u8; 2]) {{\n{body}}}\n")
    });
    let planted = [Crate::planted("planted", &[("lib.rs", &source.concat())])];
    assert_eq!(
        problems(
            &planted,
            &[("planted", "lib.rs:fits lib.rs:listed lib.rs:grown")]
        ),
        [
            "planted: lib.rs:grown has 181 lines, too many even for an exception",
            "planted: lib.rs:long has more than 100 lines",
            "planted: remove the exception lib.rs:fits"
        ]
    );
}
