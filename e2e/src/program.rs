//! Finds and runs the programs that belong to this build.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;

use serde_json::Value;

/// The `weir-server` of this workspace, built on first use with the profile of this test; or the
/// one that the variable `WEIR_SERVER` names.
pub fn weir_server() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| match std::env::var_os("WEIR_SERVER") {
        Some(path) => PathBuf::from(path),
        None => build("weir-server"),
    })
}

/// The `weir` of this workspace, built on first use; or the one that the variable `WEIR` names.
pub fn weir() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| match std::env::var_os("WEIR") {
        Some(path) => PathBuf::from(path),
        None => build("weir"),
    })
}

/// The `weir-operator` of this workspace, built on first use; or the one that the variable `WEIR_OPERATOR` names.
pub fn weir_operator() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| match std::env::var_os("WEIR_OPERATOR") {
        Some(path) => PathBuf::from(path),
        None => build("weir-operator"),
    })
}

/// Builds a program of this workspace with the profile of this test, and returns the path that Cargo reports for it.
pub fn build(program: &str) -> PathBuf {
    let profile = if cfg!(debug_assertions) {
        "dev"
    } else {
        "release"
    };
    let output = Command::new(env!("CARGO"))
        // A relative `CARGO_TARGET_DIR` starts at the workspace's root.
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        // All members, so that dependencies have the features that this build gave them.
        .args(["build", "--quiet", "--locked", "--workspace"])
        .args(["--bin", program, "--profile", profile])
        .arg("--message-format=json-render-diagnostics")
        .stderr(Stdio::inherit())
        .output()
        .expect("cargo can be started");
    assert!(output.status.success(), "{program} cannot be built");
    serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter::<Value>()
        .map(|message| message.expect("cargo prints JSON"))
        .filter(|message| message["target"]["name"] == program)
        .find_map(|artifact| artifact["executable"].as_str().map(PathBuf::from))
        .unwrap_or_else(|| panic!("cargo reported no executable for {program}"))
}

/// Runs a command to its end, with this as its standard input.
pub fn output_for(command: &mut Command, input: &[u8]) -> Output {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program can be started");
    let written = child.stdin.take().expect("a pipe").write_all(input);
    written.expect("the program reads its input");
    child.wait_with_output().expect("the program exits")
}
