//! `cli.md`: the help of every program and subcommand.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use super::markdown::heading_link;
use super::{publish, surface};

#[test]
#[ignore = "builds the operator: .ci/full test-slow"]
fn page_is_current() {
    let programs = [
        ("weir", e2e::weir()),
        ("weir-server", e2e::weir_server()),
        ("weir-operator", e2e::weir_operator()),
    ];
    let mut contents = String::new();
    let mut sections = String::new();
    for (name, program) in programs {
        let commands = surface("command ")
            .filter(|line| line.split(' ').next() == Some(name) && !line.contains(" -"));
        let mut links = Vec::new();
        for command in commands {
            let level = if command == name { "##" } else { "###" };
            let help = help(program, command);
            sections += &format!("\n{level} {command}\n\n```text\n{help}```\n");
            links.push(heading_link(command));
        }
        contents += &format!("- {}\n", links.join(", "));
    }
    let page = format!(
        "# Command line\n\n{contents}\nInstalled as `kubectl-weir`, `weir` also runs as `kubectl weir`.\n{sections}"
    );
    publish("cli", "the programs' --help", &page);
}

fn help(program: &Path, command: &str) -> String {
    let words: Vec<_> = command.split(' ').collect();
    let output = Command::new(program)
        .arg0(words[0])
        .args(&words[1..])
        .arg("--help")
        // Help may show the values of variables, and they may turn on colours.
        .env_clear()
        .output()
        .expect("the program runs");
    assert!(output.status.success(), "{command} --help: {output:?}");
    let help = String::from_utf8(output.stdout).expect("help is text");
    let help = help.replace(env!("CARGO_PKG_VERSION"), "VERSION");
    let lines = help.trim_end().lines();
    lines.map(|line| format!("{}\n", line.trim_end())).collect()
}
