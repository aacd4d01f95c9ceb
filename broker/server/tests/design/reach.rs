//! The stream runtime reaches only what it needs.

use std::collections::BTreeSet;

use crate::exceptions::{self, List};
use crate::tokens::{Token, item_length, starts_with};
use crate::workspace::{CRATES, Crate};

const RUNTIME: &str = "cluster-protocol replicas coordination federation mqtt-runtime engine peers";

/// The modules that read or write stored data, and those that assemble them.
const STORAGE_CODE: List<'_> = &[
    ("replicas", "env replica"),
    (
        "engine",
        "engine recovery api api/changes api/servers api/unarchive controllers/archiving \
         controllers/checkpoints controllers/clocks controllers/disk_health controllers/reconciler \
         controllers/upgrade",
    ),
];

/// Whether the tokens start with a level's number, or with a comparison of the active level.
fn uses_level_number(code: &[Token]) -> bool {
    let is_active = starts_with(code, &["level", ".", "get", "(", ")"]);
    starts_with(code, &["Level", "("]) && code[2].text.parse::<u32>().is_ok()
        || is_active
            && (code[5].text.starts_with(['<', '>']) || starts_with(&code[5..], &[".", "0"]))
}

/// Besides a `StorageEnv`, only the removal of a group's log changes stored data without a proposal.
fn reaches_storage(code: &[Token]) -> bool {
    let calls = |method| starts_with(code, &["consensus", ".", method]);
    code[0].text == "StorageEnv" || calls("remove") || calls("retire")
}

fn has_public_field(code: &[Token]) -> bool {
    let mut pairs = code[..item_length(code)].windows(2);
    pairs.any(|it| it[0].text == "pub" && it[1].text != "(")
}

fn problems(crates: &[Crate], storage_code: List<'_>) -> Vec<String> {
    let (mut problems, mut users) = (Vec::new(), BTreeSet::new());
    let is_runtime = |one: &&Crate| RUNTIME.split(' ').any(|it| it == one.name);
    for one in crates.iter().filter(is_runtime) {
        for file in one.files() {
            let depth = match file.top_level_module() {
                Some("api" | "controllers") => 2,
                _ => 1,
            };
            let module = file.module[..depth.min(file.module.len())].join("/");
            for code in (0..file.code.len()).map(|at| &file.code[at..]) {
                if reaches_storage(code) {
                    users.insert((one.name.clone(), module.clone()));
                } else if module != "level" && uses_level_number(code) {
                    problems.push(format!("{}: {} must name a Feature", one.name, file.path));
                } else if starts_with(code, &["struct", "Replica"]) && has_public_field(code) {
                    problems.push(format!("{}: Replica has a public field", one.name));
                }
            }
        }
    }
    problems.extend(exceptions::compare(
        &users,
        storage_code,
        "is no storage code",
    ));
    problems
}

#[test]
fn the_runtime_reaches_only_what_it_needs() {
    exceptions::assert_none(&problems(&CRATES, STORAGE_CODE));
}

#[test]
fn planted_violations_are_reported() {
    for (source, expected) in [
        (
            "fn f(env: &StorageEnv) {}",
            "engine: new is no storage code",
        ),
        (
            "fn f() { env.consensus.remove(g) }",
            "engine: new is no storage code",
        ),
        (
            "const L: Level = Level(3);",
            "engine: new.rs must name a Feature",
        ),
        (
            "fn f() { env.level.get() >= L }",
            "engine: new.rs must name a Feature",
        ),
        (
            "fn f() { env.level.get().0 > 2 }",
            "engine: new.rs must name a Feature",
        ),
        (
            "struct Replica { pub log: Log }",
            "engine: Replica has a public field",
        ),
    ] {
        let planted = Crate::planted("engine", &[("lib.rs", "mod new;"), ("new.rs", source)]);
        assert_eq!(problems(&[planted], &[]), [expected]);
    }
}
