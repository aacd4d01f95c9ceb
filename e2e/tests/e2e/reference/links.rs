//! Links between the Markdown files of the repository, and from alerts to their runbooks.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::markdown::anchor;
use super::{items, repository, text, yaml};

const RUNBOOKS: &str = "docs/on-call/troubleshooting.md";
/// Directories of build output, besides hidden ones.
const GENERATED: [&str; 3] = ["target", "dist", "node_modules"];

#[test]
fn relative_links_and_anchors_resolve() {
    let pages = pages(repository());
    assert!(pages.contains(&repository().join("README.md")));
    let mut broken = Vec::new();
    for page in &pages {
        for (line, target) in links(&text(page)) {
            if let Err(problem) = follow(repository(), page, &target) {
                let page = page.strip_prefix(repository()).unwrap_or(page).display();
                broken.push(format!("{page}:{line}: {target}: {problem}"));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn every_alert_links_to_its_runbook() {
    let headings = anchors(&text(RUNBOOKS));
    let file = yaml("charts/weir/files/alerts.yaml");
    let rules = items(&file["groups"]).flat_map(|group| items(&group["rules"]));
    let alerts = rules.filter_map(|rule| Some((rule["alert"].as_str()?, &rule["annotations"])));
    let alerts: Vec<_> = alerts.collect();
    assert!(!alerts.is_empty(), "alerts.yaml has no alerts");
    let mut broken = Vec::new();
    for (alert, annotations) in alerts {
        let url = annotations["runbook_url"].as_str().unwrap_or_default();
        let fragment = url.rsplit_once('#').map(|(_, fragment)| fragment);
        if !fragment.is_some_and(|fragment| headings.contains(fragment)) {
            broken.push(format!("{alert}: runbook_url is {url:?}"));
        }
    }
    assert!(
        broken.is_empty(),
        "these alerts do not link to a heading of {RUNBOOKS}:\n{}",
        broken.join("\n")
    );
}

fn pages(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_hidden = name.starts_with('.') && name != ".github";
        if is_hidden || GENERATED.contains(&name.as_str()) {
            continue;
        }
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            found.extend(pages(&entry.path()));
        } else if name.ends_with(".md") {
            found.push(entry.path());
        }
    }
    found.sort();
    found
}

fn follow(root: &Path, page: &Path, target: &str) -> Result<(), &'static str> {
    let (path, fragment) = target.split_once('#').unwrap_or((target, ""));
    let has_scheme = path.contains(':');
    let file = match path.strip_prefix('/') {
        _ if has_scheme => return Ok(()),
        _ if path.is_empty() => page.to_owned(),
        Some(path) => root.join(path),
        None => page.parent().expect("a page is in a directory").join(path),
    };
    let file = file.canonicalize().map_err(|_| "no such file")?;
    if !file.starts_with(root.canonicalize().expect("the root exists")) {
        return Err("outside the repository");
    }
    let file = match file.is_dir() {
        true => file.join("README.md"),
        false => file,
    };
    // Anchors in other files are line numbers.
    if fragment.is_empty() || file.extension().is_none_or(|extension| extension != "md") {
        return Ok(());
    }
    let anchors = anchors(&fs::read_to_string(file).unwrap_or_default());
    anchors.get(fragment).map(drop).ok_or("no such heading")
}

/// The lines outside fenced code blocks, with their numbers.
fn prose_lines(page: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut open: Option<&str> = None;
    (1..).zip(page.lines()).filter(move |(_, line)| {
        let line = line.trim();
        let fence = &line[..line.len() - line.trim_start_matches(['`', '~']).len()];
        match open {
            Some(opening) if line == fence && fence.starts_with(opening) => open = None,
            Some(_) => {}
            None if fence.len() >= 3 && !line[fence.len()..].contains('`') => open = Some(fence),
            None => return true,
        }
        false
    })
}

/// The targets of inline links, images and link definitions, with their line numbers.
fn links(page: &str) -> Vec<(usize, String)> {
    let mut links = Vec::new();
    for (number, line) in prose_lines(page) {
        let line: String = line.split('`').step_by(2).collect();
        let line = line.replace("\\]", "");
        let definition = line.strip_prefix('[').and_then(|rest| rest.split_once(']'));
        let definition = definition.filter(|(label, _)| !label.starts_with('^'));
        let defined = definition.and_then(|(_, rest)| rest.strip_prefix(": "));
        for rest in line.split("](").skip(1).chain(defined) {
            let target = rest.split([')', ' ']).next().unwrap_or_default();
            links.push((number, target.trim_matches(['<', '>']).to_owned()));
        }
    }
    links
}

fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose_lines(page).filter(|(_, line)| line.starts_with('#')) {
        let Some(heading) = line.trim_start_matches('#').strip_prefix(' ') else {
            continue;
        };
        // Only the text of a link counts.
        let mut parts = heading.split("](");
        let mut shown = parts.next().unwrap_or_default().to_owned();
        shown.extend(parts.filter_map(|part| Some(part.split_once(')')?.1)));
        let first = anchor(&shown);
        let numbered = (1..).map(|count| format!("{first}-{count}"));
        let mut candidates = std::iter::once(first.clone()).chain(numbered);
        let free = candidates.find(|candidate| !anchors.contains(candidate));
        anchors.extend(free);
    }
    anchors
}

#[test]
fn broken_links_are_found_and_code_is_skipped() {
    let root = tempfile::tempdir().unwrap();
    let page = root.path().join("a.md");
    let content = "\
# The `max_rtt` [option](a.md), again
## Twice
## Twice
[ok](#the-max_rtt-option-again) [ok](/a.md#twice-1 \"title\") [ok](https://example.com/x) `[code](gone)`
```sh
# Comment
[code](gone)
```
[`bad`](#comment) ![bad](gone.svg) [bad](..)
[label]: a.md#twice-2
";
    fs::write(&page, content).unwrap();
    let broken = links(content).into_iter().filter_map(|(line, target)| {
        let problem = follow(root.path(), &page, &target).err()?;
        Some(format!("{line} {target}: {problem}"))
    });
    assert_eq!(
        broken.collect::<Vec<_>>(),
        [
            "9 #comment: no such heading",
            "9 gone.svg: no such file",
            "9 ..: outside the repository",
            "10 a.md#twice-2: no such heading"
        ]
    );
}
