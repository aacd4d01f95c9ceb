use std::collections::BTreeSet;
use std::path::Path;

use super::{Reload, Row, Section, rows};
use crate::Source;
use crate::options::{Archive, Options};

/// Fields that describe the file, and are not options.
const NOT_OPTIONS: [&str; 4] = ["config_file", "config_digest", "unserved", "warnings"];

/// The only fields that a reload accepts without a log line. A running server uses none of them.
const SILENT: [&str; 8] = [
    "allowed_algorithms",
    "jetstream.previous_encryption_key",
    "jetstream.import",
    "jetstream.import_dry_run",
    "jetstream.import_skip",
    "jetstream.meta_compact",
    "jetstream.meta_compact_bytes",
    "jetstream.meta_compact_sync",
];

/// Each is tried on every option. A new kind of value may need another.
const VALUES: &[&str] = &[
    "true",
    "false",
    "7",
    "9",
    "'45s'",
    "close",
    "aes",
    "ed25519",
    "'2.10.0'",
    "'host:7'",
    "'https://host'",
    "'s3://other'",
    "'eyJhbGciOiJub25lIn0.e30.c2ln'",
    "OPERATOR_KEY",
    "MEMORY",
    "['nats://host:7']",
    "{}",
    "{a: b}",
    "{a: true}",
    "{A: {}}",
    "{user: a}",
    "{user: a, password: b}",
    "{token: a}",
    "{timeout: 7}",
    "{publish: a}",
    "{fenced: '0123456789abcdef'}",
    "{cert_file: a, key_file: b}",
    "{cert_file: a, key_file: b, verify_and_map: true}",
    "{issuer: ACCOUNT_KEY, users: [a]}",
    "{trusted: [{key: ACCOUNT_KEY}]}",
    "{ACCOUNT_KEY: 'eyJhbGciOiJub25lIn0.e30.c2ln'}",
    "[{user: a, password: b}]",
    "[{url: 'nats://host:7'}]",
    "[{url: 'nats://host:7', hub: true}]",
    "[{anonymous: true, account: ACCOUNT_KEY, as: USER_KEY}]",
    "[{name: a, issuer: 'https://host', audience: b}]",
];

const KEYS: [(&str, &str); 3] = [
    (
        "OPERATOR_KEY",
        "OAHBWKBVIJHVY2LWQOIJ3KVXYTI5527YAUJB6LBZIZJWA3L2Q6KKCPYH",
    ),
    (
        "ACCOUNT_KEY",
        "AAKSELZ4JFLGG4D5RKL2JMN6ZPMOL4X7BQMSMM2AJVNGO5EBR2N2RHL4",
    ),
    (
        "USER_KEY",
        "UADRIIJOHNEFKYTPPSEZNI5QXXFNPZHR7YFRQJJSH5GFSZTTQCGZUQLX",
    ),
];

/// A file with `@` in place of an option of this section.
fn template(section: Section) -> &'static str {
    match section {
        Section::Server | Section::ConnectionLimits | Section::Monitoring => "@",
        // Beside one account, an empty `authorization` block has an effect.
        Section::Security => "accounts: [A]\n@",
        Section::Authorization => "authorization {\n@\n}",
        Section::WebSocket => "websocket {\n@\n}",
        Section::Mqtt => "mqtt {\n@\n}",
        Section::Cluster => "cluster {\n@\n}",
        Section::Leafnodes => "leafnodes {\n@\n}",
        Section::Gateway => "gateway {\n@\n}",
        Section::GatewayAuthorization => "gateway { authorization {\n@\n} }",
        Section::JetStream => "jetstream {\n@\n}",
        Section::JetStreamLimits => "jetstream { limits {\n@\n} }",
        Section::BatchLimits => "jetstream { limits { batch {\n@\n} } }",
        Section::Archive => {
            "jetstream { archive { url: 's3://a', access_key_id: a, secret_access_key: b\n@\n} }"
        }
    }
}

/// The files that a server accepts without this option, and with each of the values. Their options
/// compare equal if they have the same values.
fn variants(row: &Row) -> Vec<(String, Options)> {
    let lines = VALUES.iter().map(|it| format!("{}: {it}", row.names[0]));
    let lines = [String::new()].into_iter().chain(lines);
    let variant = |line: String| {
        let mut text = template(row.section).replace('@', &line);
        for (name, key) in KEYS {
            text = text.replace(name, key);
        }
        let source = Source {
            read_file: &|path| match path.to_str() {
                Some("c") => Ok(text.clone()),
                _ => Ok(String::new()),
            },
            environment: &|_| None,
        };
        let mut options = Options::read(Path::new("c"), &source).ok()?;
        options.config_digest.clear();
        options.warnings.clear();
        options.unserved.is_empty().then_some((line, options))
    };
    lines.filter_map(variant).collect()
}

/// The path of every field that is not itself a struct, from the `Debug` output.
fn fields(options: &Options) -> Vec<String> {
    let text = format!("{options:#?}");
    let mut enclosing: Vec<(usize, String)> = Vec::new();
    let mut paths: Vec<String> = Vec::new();
    for line in text.lines() {
        let Some((name, _)) = line.trim_start().split_once(": ") else {
            continue;
        };
        let indent = line.len() - line.trim_start().len();
        enclosing.retain(|(outer, _)| *outer < indent);
        let path = match enclosing.last() {
            Some((_, parent)) => {
                paths.retain(|path| path != parent);
                format!("{parent}.{name}")
            }
            None => name.to_owned(),
        };
        paths.push(path.clone());
        enclosing.push((indent, path));
    }
    paths
}

#[test]
fn every_field_has_a_row() {
    let mut options = Options::default();
    options.jetstream.archive = Some(Archive::default());
    let mut fields = fields(&options);
    assert!(fields.contains(&"jetstream.archive.url".to_owned()));
    for owned in rows().map(|row| row.field.path).chain(NOT_OPTIONS) {
        fields.retain(|field| field != owned && !field.starts_with(&format!("{owned}.")));
    }
    assert!(fields.is_empty(), "no row has {fields:?}");
}

#[test]
fn every_change_is_logged_or_refused() {
    for row in rows() {
        let path = row.field.path;
        let is_fixed = matches!(row.reload, Reload::Fixed(..) | Reload::FixedUnnamed);
        let variants = variants(row);
        let mut is_covered = path.is_empty();
        for (before, old) in &variants {
            for (after, new) in variants.iter().filter(|(_, new)| new != old) {
                let case = format!("{:?}: {before:?} to {after:?}", row.section);
                let differs = (row.field.differs)(old, new);
                is_covered |= differs;
                let Ok(plan) = old.reload_into(new) else {
                    let may_refuse = is_fixed || matches!(row.reload, Reload::Checked(_));
                    assert!(may_refuse || path.is_empty(), "refused {case}");
                    continue;
                };
                assert!(!(is_fixed && differs), "applied {case}");
                // JetStream follows no options while it is off.
                let is_idle = row.names[0] == "store_dir" && !new.jetstream.enabled;
                let is_silent = SILENT.contains(&path) || is_idle;
                assert_eq!(plan.changes.is_empty(), is_silent, "log of {case}");
            }
        }
        assert!(is_covered, "none of the values changes {path}");
    }
}

#[test]
fn a_name_is_in_lower_case_and_has_one_row_in_its_block() {
    let mut seen = BTreeSet::new();
    for row in rows() {
        let block = (!row.section.is_top_level()).then_some(row.section.title());
        for name in row.names {
            assert_eq!(*name, name.to_ascii_lowercase());
            assert!(seen.insert((block, name)), "{name} is twice in {block:?}");
        }
    }
}
