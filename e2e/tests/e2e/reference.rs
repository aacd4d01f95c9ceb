//! Generates the pages of `docs/reference/` and fails when they are out of date; checks the links of all documentation.

mod cli;
mod config;
mod crds;
mod helm;
mod links;
mod markdown;
mod metrics;
mod reasons;
mod schema;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use serde_yaml::Value;

const UPDATE: &str =
    "UPDATE_DOCS=1 cargo test --workspace --test e2e reference -- --include-ignored";

fn repository() -> &'static Path {
    let e2e = Path::new(env!("CARGO_MANIFEST_DIR"));
    e2e.parent().expect("e2e is in the repository")
}

/// `path` is absolute, or relative to the repository.
fn text(path: impl AsRef<Path>) -> String {
    let path = repository().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Also reads JSON. Keys keep the order of the file.
fn yaml(path: impl AsRef<Path>) -> Value {
    let path = path.as_ref();
    serde_yaml::from_str(&text(path)).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn files(dir: &str, suffix: &str) -> Vec<PathBuf> {
    let found = e2e::upgrade::files(&repository().join(dir), suffix);
    assert!(!found.is_empty(), "no {suffix} file in {dir}");
    found
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_sequence().into_iter().flatten()
}

fn entries(map: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let entries = map.as_mapping().into_iter().flatten();
    entries.map(|(key, value)| (key.as_str().expect("keys are strings"), value))
}

/// The lines of the compatibility surface that start with `prefix`, without it.
fn surface(prefix: &str) -> impl Iterator<Item = &'static str> {
    static NAMES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
        let (server, weir, operator) = (e2e::weir_server(), e2e::weir(), e2e::weir_operator());
        e2e::upgrade::surface::list(repository(), server, weir, operator)
    });
    NAMES
        .iter()
        .filter_map(move |name| name.strip_prefix(prefix))
}

/// Compares `docs/reference/NAME.md` with what was generated from `source`, or with `UPDATE_DOCS=1` writes it.
fn publish(name: &str, source: &str, page: &str) {
    let page = format!("<!-- Generated from {source}. To update: {UPDATE} -->\n\n{page}");
    let file = format!("docs/reference/{name}.md");
    let path = repository().join(&file);
    let present = fs::read_to_string(&path).unwrap_or_default();
    if present == page {
        return;
    }
    if std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1") {
        // Replaced atomically: the link test reads it at the same time.
        let partial = path.with_extension("partial");
        fs::write(&partial, page).expect("docs/reference is writable");
        fs::rename(partial, path).expect("docs/reference is writable");
        return;
    }
    let pairs = present.lines().zip(page.lines());
    let same = pairs.take_while(|(old, new)| old == new).count();
    panic!(
        "{file} is out of date. Run: {UPDATE}\nline {} is:\n  {}\nand should be:\n  {}",
        same + 1,
        present.lines().nth(same).unwrap_or("(end of file)"),
        page.lines().nth(same).unwrap_or("(end of file)"),
    );
}
