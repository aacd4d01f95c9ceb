//! `config.md`, from the broker's table of options and, for blocks with a reader of their own, from `config.yaml`.
//! `weir-server -t` tells whether they list exactly the options that the broker has.

use std::collections::BTreeSet;
use std::process::Command;

use settings::table::{Meaning, Row, rows};

use super::markdown::{code, code_list, heading_link, table};
use super::{UPDATE, entries, files, items, publish, text, yaml};

const TABLE: &str = "broker/settings/src/table";
const SOURCE: &str = "e2e/tests/e2e/reference/config.yaml";
/// A key that no block has.
const NONSENSE: &str = "no_such_option";

const INTRODUCTION: &str = r#"# Broker configuration

`weir-server -c FILE` reads nats-server's configuration format, including `include` and `$VARIABLE`. Add `-t` to check a file without
starting the server. [Flags](cli.md#weir-server) override the file. Option names are case-insensitive, and an unknown one is an error
unless it is used as a variable.

| Type | Written as |
|---|---|
| integer | `1000`, or with a suffix: `1K` is 1000 and `1KB` is 1024; likewise `M`, `G` and `T` |
| size | an integer, or a string such as `"1G"`, where `K`, `M`, `G` and `T` are powers of 1024 |
| duration | a quoted string such as `"500ms"` or `"1h30m"`. Without quotes, `2m` is the integer 2000000 |
| seconds | a number of seconds, or a duration |
| percentage | `50` or `"50%"` |
| port | an integer; `-1` picks a free port |
| address | `"HOST:PORT"`, or a port |
| strings | a string, or a list of strings |

In the column Supported, "ignored" means that the option is accepted and has no effect, and "no" that the server refuses to start.
"#;

struct Section {
    title: String,
    /// Otherwise it is a part of the top level.
    is_block: bool,
    needs: String,
    options: Vec<Setting>,
}

struct Setting {
    /// The preferred name, then its aliases.
    names: Vec<String>,
    kind: String,
    default: String,
    meaning: String,
    support: Support,
}

#[derive(PartialEq)]
enum Support {
    Yes,
    Ignored,
    No,
}

impl Setting {
    fn of(row: &Row) -> Setting {
        let (meaning, support) = match row.meaning {
            Meaning::Supported(text) => (text, Support::Yes),
            Meaning::Ignored(text) => (text, Support::Ignored),
            Meaning::Unsupported(text) => (text, Support::No),
        };
        Setting {
            names: row.names.iter().map(ToString::to_string).collect(),
            kind: row.kind.to_owned(),
            default: row.default.to_owned(),
            meaning: meaning.to_owned(),
            support,
        }
    }

    /// The title of the block that is this option's value.
    fn block(&self) -> Option<&str> {
        Some(self.kind.split_once('{')?.1.split_once('}')?.0)
    }
}

fn sections() -> Vec<Section> {
    let setting = |(names, cells): (&str, &serde_yaml::Value)| {
        let cell = |index: usize| cells[index].as_str().expect(names).to_owned();
        Setting {
            names: names.split(", ").map(str::to_owned).collect(),
            kind: cell(0),
            default: cell(1),
            meaning: cell(2),
            support: match cells[3].as_str() {
                None => Support::Yes,
                Some("ignored") => Support::Ignored,
                Some("unsupported") => Support::No,
                Some(other) => panic!("{SOURCE}: {names}: unexpected {other:?}"),
            },
        }
    };
    let section = |section: &serde_yaml::Value| {
        let title = section["title"].as_str().expect("a title");
        let of_table = rows().filter(|row| row.section.title() == title);
        let of_file = entries(&section["options"]).map(setting);
        Section {
            title: title.to_owned(),
            is_block: section["block"] == true,
            needs: section["needs"].as_str().unwrap_or_default().to_owned(),
            options: of_table.map(Setting::of).chain(of_file).collect(),
        }
    };
    let sections: Vec<Section> = items(&yaml(SOURCE)).map(section).collect();
    for title in rows().map(|row| row.section.title()) {
        let is_listed = sections.iter().any(|section| section.title == title);
        assert!(is_listed, "{SOURCE} has no section {title}");
    }
    sections
}

#[test]
fn page_is_current() {
    let sections = sections();
    let mut page = INTRODUCTION.to_owned();
    for section in &sections {
        let mut uses = Vec::new();
        for parent in &sections {
            let options = parent.options.iter();
            for option in options.filter(|option| option.block() == Some(&section.title)) {
                let (name, parent) = (code(&option.names[0]), heading_link(&parent.title));
                uses.push(format!("{name} in {parent}"));
            }
        }
        let place = match section.is_block {
            true => format!("Block of {}.", uses.join(", ")),
            false => "Top-level options.".to_owned(),
        };
        let header = [
            "Option",
            "Aliases",
            "Type",
            "Default",
            "Supported",
            "Meaning",
        ];
        let table = table(header, section.options.iter().map(row));
        page += &format!("\n## {}\n\n{place}\n\n{table}", section.title);
    }
    publish("config", &format!("{TABLE} and {SOURCE}"), &page);
}

fn row(option: &Setting) -> [String; 6] {
    let kind = match option.block() {
        Some(title) => option
            .kind
            .replace(&format!("{{{title}}}"), &heading_link(title)),
        None => option.kind.clone(),
    };
    let support = match option.support {
        Support::Yes => "yes",
        Support::Ignored => "ignored",
        Support::No => "no",
    };
    [
        code(&option.names[0]),
        code_list(option.names[1..].iter().map(String::as_str)),
        kind,
        option.default.clone(),
        support.to_owned(),
        option.meaning.clone(),
    ]
}

#[test]
#[ignore = "slow: .ci/full test-interfaces"]
fn the_documented_options_are_those_of_the_broker() {
    let sections = sections();
    let mut survey = Survey {
        sections: &sections,
        spellings: spellings(),
        visited: BTreeSet::new(),
        problems: Vec::new(),
    };
    survey.visit(None, "", "@");
    for section in sections.iter().filter(|section| section.is_block) {
        if !survey.visited.contains(&Some(section.title.as_str())) {
            let problem = format!("no option refers to the block {}", section.title);
            survey.problems.push(problem);
        }
    }
    assert!(
        survey.problems.is_empty(),
        "correct {SOURCE}, then run: {UPDATE}\n{}",
        survey.problems.join("\n")
    );
}

/// Every string in the configuration reader that could be a key. Alternatives of one pattern (`"a" | "b"`) are grouped, as are the names of a row.
fn spellings() -> Vec<BTreeSet<String>> {
    let is_key = |piece: &str| {
        piece.starts_with(|c: char| c.is_ascii_lowercase())
            && (piece.chars()).all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
    };
    let mut groups: Vec<BTreeSet<String>> = Vec::new();
    for file in files("broker/settings/src", ".rs") {
        let source = text(file);
        let pieces: Vec<_> = source.split('"').collect();
        for pair in pieces.windows(2).filter(|pair| is_key(pair[1])) {
            match groups.last_mut() {
                Some(group) if pair[0].trim() == "|" => drop(group.insert(pair[1].to_owned())),
                _ => groups.push([pair[1].to_owned()].into()),
            }
        }
    }
    // Not an option: the parser reads the file that it names.
    groups.retain(|group| !group.contains("include"));
    groups.extend(rows().map(|row| Setting::of(row).names.into_iter().collect()));
    groups
}

/// Walks through the documented blocks and tries keys in each.
struct Survey<'a> {
    sections: &'a [Section],
    spellings: Vec<BTreeSet<String>>,
    visited: BTreeSet<Option<&'a str>>,
    problems: Vec<String>,
}

impl<'a> Survey<'a> {
    /// `template` is a configuration file with `@` in place of the content of the block, or of the top level for `None`.
    fn visit(&mut self, block: Option<&'a str>, path: &str, template: &str) {
        let sections = self.sections.iter();
        let sections: Vec<_> = sections
            .filter(|section| block == section.is_block.then_some(section.title.as_str()))
            .collect();
        let first = sections.first();
        let first = first.unwrap_or_else(|| panic!("{SOURCE} has no block {block:?}"));
        let template = template.replace('@', &format!("@\n{}", first.needs));
        let options = || sections.iter().flat_map(|section| &section.options);

        self.try_other_keys(options().flat_map(|option| &option.names), path, &template);
        if !self.visited.insert(block) {
            return;
        }
        for option in options() {
            self.try_option(option, path, &template);
            let Some(inner) = option.block() else {
                continue;
            };
            let value = match option.kind.split(' ').next() {
                Some("map") => "{ a {\n@\n} }",
                Some("list") => "[{\n@\n}]",
                _ => "{\n@\n}",
            };
            let name = &option.names[0];
            let template = template.replace('@', &format!("{name}: {value}"));
            self.visit(Some(inner), &format!("{path}{name}."), &template);
        }
    }

    fn try_other_keys(
        &mut self,
        documented: impl Iterator<Item = &'a String>,
        path: &str,
        template: &str,
    ) {
        let mut others: BTreeSet<_> = self.spellings.iter().flatten().collect();
        for name in documented {
            others.remove(name);
        }
        let content: String = others.iter().map(|key| format!("{key}: 1\n")).collect();
        let verdict = Verdict::of(template, &content);
        let known: Vec<_> = others.iter().filter(|key| !verdict.rejects(key)).collect();
        assert!(known.len() < others.len(), "in {path}: {}", verdict.output);
        let problems = known.iter().map(|key| format!("{path}{key} is missing"));
        self.problems.extend(problems);
    }

    fn try_option(&mut self, option: &Setting, path: &str, template: &str) {
        let name = &option.names[0];
        let mut report = |problem: &str| self.problems.push(format!("{path}{name}: {problem}"));
        let verdict = |name: &str, value: &str| Verdict::of(template, &format!("{name}: {value}"));
        for spelling in &option.names {
            if verdict(spelling, "1").rejects(spelling) {
                report(&format!("the broker has no option {spelling}"));
            }
        }
        let has_all = |group: &BTreeSet<_>| option.names.iter().all(|name| group.contains(name));
        if !self.spellings.iter().any(has_all) {
            report("its names are not aliases of each other");
        }
        if option.support == Support::No {
            if verdict(name, "{}").is_valid {
                report("it is marked unsupported, but the broker accepts it");
            }
        } else if option.block().is_none() {
            let blocks = [format!("{{{NONSENSE}: 1}}"), format!("[{{{NONSENSE}: 1}}]")];
            if (blocks.iter()).any(|block| verdict(name, block).rejects(NONSENSE)) {
                report("it takes a block, whose options are missing");
            }
        }
    }
}

/// What `weir-server -t` says about a file.
struct Verdict {
    is_valid: bool,
    output: String,
}

impl Verdict {
    fn of(template: &str, content: &str) -> Verdict {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(&file, template.replace('@', content)).expect("it is writable");
        let mut server = Command::new(e2e::weir_server());
        let output = server.args(["-t", "-c"]).arg(file.path()).output();
        let output = output.expect("the broker runs");
        Verdict {
            is_valid: output.status.success(),
            output: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// The text is nats-server's.
    fn rejects(&self, key: &str) -> bool {
        self.output.contains(&format!("unknown field {key:?}"))
    }
}
