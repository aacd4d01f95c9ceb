//! ARCHITECTURE.md shows the folders and files as they are.

use std::fs;

use crate::layers::{LAYERS, Layer};
use crate::workspace::{CRATES, repository};

fn page() -> String {
    fs::read_to_string(repository().join("ARCHITECTURE.md")).unwrap()
}

/// The folder, and for those of the broker the crates inside it.
fn label(layer: &Layer) -> String {
    let members = CRATES.iter().filter(|it| {
        it.directory.starts_with("broker") && it.directory.parent().unwrap().ends_with(layer.folder)
    });
    let mut names = Vec::from_iter(members.map(|it| it.name.as_str()));
    names.sort_unstable();
    match names.is_empty() {
        true => format!("{}/", layer.folder),
        false => format!("{}/<br>{}", layer.folder, names.join(", ")),
    }
}

#[test]
fn the_diagram_draws_the_layers() {
    let mut lines = Vec::new();
    for layer in LAYERS.iter().rev() {
        let node = format!("  {}[\"{}\"]", layer.name(), label(layer));
        lines.push(match layer.below {
            [] => node,
            below => format!("{node} --> {}", below.join(" & ")),
        });
    }
    let diagram = format!("```mermaid\nflowchart TB\n{}\n```", lines.join("\n"));
    assert!(
        page().contains(&diagram),
        "the diagram should be:\n{diagram}"
    );
}

#[test]
fn the_named_files_exist() {
    let page = page();
    let is_path = |text: &&str| {
        ["broker/", "operator/", "e2e/"]
            .iter()
            .any(|it| text.starts_with(it))
    };
    let mut paths = Vec::from_iter(page.split('`').filter(is_path));
    assert!(!paths.is_empty());
    paths.retain(|it| !repository().join(it).exists());
    assert!(
        paths.is_empty(),
        "ARCHITECTURE.md names missing files: {paths:?}"
    );
}
