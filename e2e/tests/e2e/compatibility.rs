//! This build against what earlier releases stored and promised, and against formats of later ones.

mod newer_formats;
mod stores;

use std::path::{Path, PathBuf};

use e2e::upgrade::surface;
use tempfile::TempDir;

/// A file that `e2e/upgrade/record` made of the release.
fn recorded(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("upgrade/fixtures/6bad4be")
        .join(file)
}

fn unpack(fixture: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let file = std::fs::File::open(recorded(&format!("{fixture}.tar.gz"))).unwrap();
    tar::Archive::new(flate2::read::GzDecoder::new(file))
        .unpack(&dir)
        .unwrap();
    dir
}

#[test]
#[ignore = "builds the operator: .ci/full test-slow"]
fn no_released_crd_field_flag_metric_or_helm_value_has_disappeared() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let present = surface::list(
        &source,
        e2e::weir_server(),
        e2e::weir(),
        e2e::weir_operator(),
    );
    let released = std::fs::read_to_string(recorded("surface.txt")).unwrap();
    let missing: Vec<&str> = released
        .lines()
        .filter(|name| !present.contains(*name))
        .collect();
    assert!(missing.is_empty(), "released, and now gone: {missing:#?}");
}
