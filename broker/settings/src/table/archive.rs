//! `archive`, within `jetstream`.

use super::{Field, Meaning, Part, Reload, Row, Section, read_block, show};
use crate::options::{Archive, Options};
use crate::read::Reader;
use crate::value::Entry;

pub const ROWS: &[Row] = &[
    Row {
        section: Section::JetStream,
        names: &["archive"],
        kind: "{Archive}",
        default: "",
        meaning: Meaning::Supported("Tiered storage of old messages. Weir only."),
        field: Field::NONE.read_by(read_archive),
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Archive,
        names: &["url"],
        kind: "string",
        default: "required",
        meaning: Meaning::Supported(
            "`s3://bucket/prefix`, `gs://bucket/prefix`, `az://container@account/prefix` or `file:///directory`.",
        ),
        field: field!(jetstream.archive?.url, Reader::string),
        reload: Reload::Fixed("jetstream archive", |options| archive(options).url),
    },
    Row {
        section: Section::Archive,
        names: &["after"],
        kind: "duration",
        default: r#"`"24h"`"#,
        meaning: Meaning::Supported("A segment is archived when its newest message is this old."),
        field: field!(jetstream.archive?.after, Reader::duration_string),
        reload: Reload::Logged(Part::Archive, |new| {
            format!("archive after = {}", show::duration(archive(new).after))
        }),
    },
    Row {
        section: Section::Archive,
        names: &["approve"],
        kind: "strings",
        default: "",
        meaning: Meaning::Supported(
            "Values that [approve a takeover or a loss](../operate/tiered-storage.md#ownership).",
        ),
        field: field!(jetstream.archive?.approvals, Reader::strings),
        reload: Reload::Logged(Part::Archive, |new| {
            format!("archive approve = {}", archive(new).approvals.join(", "))
        }),
    },
    Row {
        section: Section::Archive,
        names: &["max_cache"],
        kind: "size",
        default: "`1GB`",
        meaning: Meaning::Supported("Disk space for segments that were fetched back."),
        field: field!(jetstream.archive?.max_cache_bytes, Reader::nonzero_size),
        reload: Reload::Logged(Part::Archive, |new| {
            format!("archive max_cache = {}", archive(new).max_cache_bytes)
        }),
    },
    Row {
        section: Section::Archive,
        names: &["endpoint"],
        kind: "string",
        default: "the public cloud's",
        meaning: Meaning::Supported("URL of the service."),
        field: field!(jetstream.archive?.endpoint, Reader::text),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::Archive,
        names: &["region"],
        kind: "string",
        default: "from the environment",
        meaning: Meaning::Supported("S3 region."),
        field: field!(jetstream.archive?.region, Reader::text),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::Archive,
        names: &["access_key_id"],
        kind: "string",
        default: "from the environment",
        meaning: Meaning::Supported(
            "S3 access key, or Azure storage account. Requires `secret_access_key`.",
        ),
        field: field!(jetstream.archive?.access_key_id, Reader::text),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::Archive,
        names: &["secret_access_key"],
        kind: "string",
        default: "from the environment",
        meaning: Meaning::Supported("S3 secret key, or Azure account key."),
        field: field!(jetstream.archive?.secret_access_key, Reader::text),
        reload: Reload::FixedUnnamed,
    },
    Row {
        section: Section::Archive,
        names: &["ca_file"],
        kind: "string",
        default: "`AWS_CA_BUNDLE`",
        meaning: Meaning::Supported(
            "PEM certificates to trust for the service besides the system's.",
        ),
        field: field!(jetstream.archive?.ca_file, Reader::text),
        reload: Reload::FixedUnnamed,
    },
];

fn read_archive(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    if reader.map(entry).is_none() {
        return;
    }
    options.jetstream.archive = Some(Archive::default());
    read_block(reader, entry, Section::Archive, options);
    reader.check_archive(entry, &archive(options));
}

/// Its URL is empty if there is none.
fn archive(options: &Options) -> Archive {
    options.jetstream.archive.clone().unwrap_or_default()
}
