//! Finds and runs the programs that belong to this build.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;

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

/// Builds a program of this workspace with the profile of this test.
pub fn build(program: &str) -> PathBuf {
    // target/<profile>/<program> or target/<profile>/deps/<test>
    let own = std::env::current_exe().expect("this process has a program");
    let mut dirs = own.ancestors().skip(1).filter(|dir| !dir.ends_with("deps"));
    let profile_dir = dirs.next().expect("profiles have directories");
    let target_dir = profile_dir.parent().expect("profiles are in target");
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        // All members, so that dependencies have the features that this build gave them.
        .args(["build", "--quiet", "--locked", "--workspace"])
        .args(["--bin", program, "--target-dir"])
        .arg(target_dir);
    if profile_dir.ends_with("release") {
        cargo.arg("--release");
    }
    let status = cargo.status().expect("cargo can be started");
    assert!(status.success(), "{program} cannot be built");
    profile_dir.join(program)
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
