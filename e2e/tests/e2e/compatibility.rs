//! This build against what earlier releases stored and promised, and against formats of later ones.

mod backups;
mod features;
mod floor;
mod imports;
mod newer_formats;
mod settings;
mod stores;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use e2e::upgrade::{Release, archive_claim, bridges, surface};
use serde_json::Value;
use tempfile::TempDir;

const BRIDGE_FLAG: &str = "command weir-bridge";

/// A file that `e2e/compatibility/upgrade/record` made of a release.
fn recorded(release: Release, file: &str) -> PathBuf {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("compatibility/upgrade/fixtures");
    fixtures.join(release.name).join(file)
}

fn unpack(release: Release, fixture: &str) -> TempDir {
    println!("fixture {fixture} of {}", release.name);
    let dir = tempfile::tempdir().unwrap();
    let file = std::fs::File::open(recorded(release, &format!("{fixture}.tar.gz"))).unwrap();
    tar::Archive::new(flate2::read::GzDecoder::new(file))
        .unpack(&dir)
        .unwrap();
    archive_claim::after_unpacking(dir.path());
    dir
}

/// Unpacks a fixture of each release that has it, one after the other.
fn of_each_release(fixture: &str) -> impl Iterator<Item = (Release, TempDir)> {
    assert!(Release::all().any(|release| release.has(fixture)));
    let releases = Release::all().filter(|release| release.has(fixture));
    releases.map(|release| (release, unpack(release, fixture)))
}

fn read_inventory(dir: &TempDir, file: &str) -> Value {
    serde_json::from_slice(&std::fs::read(dir.path().join(file)).unwrap()).unwrap()
}

fn assert_names_remain(present: &BTreeSet<String>, is_listed: impl Fn(&str) -> bool) {
    for release in Release::all() {
        let released = std::fs::read_to_string(recorded(release, "surface.txt")).unwrap();
        let is_gone = |name: &&str| is_listed(name) && !present.contains(*name);
        let gone: Vec<&str> = released.lines().filter(is_gone).collect();
        assert!(gone.is_empty(), "in {release:?}, and now gone: {gone:#?}");
    }
}

#[test]
#[ignore = "builds the operator: .ci/full test-slow"]
fn no_released_name_has_disappeared() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let present = surface::list(
        &source,
        e2e::weir_server(),
        e2e::weir(),
        e2e::weir_operator(),
    );
    assert_names_remain(&present, |name| !name.starts_with(BRIDGE_FLAG));
}

#[test]
#[ignore = "needs weir-bridge: .ci/full bridges-upgrade"]
fn weir_bridge_keeps_its_flags() {
    let present = surface::bridge_flags(&bridges::program());
    assert_names_remain(&present, |name| name.starts_with(BRIDGE_FLAG));
}
