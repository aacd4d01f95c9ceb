//! `weir convert`: the command line of the `convert` crate.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;
use convert::{Severity, Target};

use crate::files::Files;
use crate::output::print;

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// NACK manifests and values of the NATS Helm chart, in YAML or JSON: files, directories, or - for stdin.
    #[arg(value_name = "PATH", required_unless_present = "filename")]
    files: Vec<PathBuf>,
    /// Same as PATH, as in `kubectl apply -f`.
    #[arg(short, long, value_name = "PATH", value_delimiter = ',')]
    filename: Vec<PathBuf>,
    /// Also read the subdirectories of directories.
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Name of the Cluster that chart values become.
    #[arg(long, default_value = "main")]
    name: String,
    /// Namespace of the Cluster, the Accounts, and resources without one. Default: the first that the files name.
    #[arg(short, long)]
    namespace: Option<String>,
    /// Put all streams, consumers and buckets into this Account. Default: one Account for each NACK Account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Keep streams, consumers and buckets on their present servers, through `connection`.
    #[arg(long, conflicts_with = "account")]
    keep_servers: bool,
    /// With --keep-servers: the NACK controller's URLs, for resources that name no servers.
    #[arg(long, short, value_name = "URL", requires = "keep_servers")]
    server: Vec<String>,
}

pub fn run(options: Options) -> anyhow::Result<()> {
    let paths = [options.files, options.filename].concat();
    let contents = Files::open(&paths, options.recursive, Path::new(".weir"))?.read()?;
    let files = contents
        .iter()
        .map(|file| (file.name.as_str(), file.bytes.as_slice()));
    let target = match options.account {
        Some(name) => Target::Account(name),
        None if options.keep_servers => Target::Servers(options.server),
        None => Target::Accounts,
    };
    let wanted = convert::Options {
        cluster: options.name,
        namespace: options.namespace,
        target,
    };
    let converted = convert::convert(files, &wanted);
    for note in &converted.notes {
        eprintln!("{note}");
    }
    let count = |severity| {
        converted
            .notes
            .iter()
            .filter(|note| note.severity == severity)
            .count()
    };
    // A partial conversion must not reach `kubectl apply`.
    ensure!(
        count(Severity::Error) == 0,
        "nothing was written; correct or remove what the errors name"
    );
    ensure!(
        !converted.documents.is_empty(),
        "the files have nothing to convert"
    );
    let mut text: String = converted
        .notes
        .iter()
        .map(|note| format!("# {note}\n"))
        .collect();
    for document in &converted.documents {
        text += &format!("---\n{}", yaml(document)?);
    }
    print(text)?;
    eprintln!(
        "resources written: {}; settings not converted: {}",
        converted.documents.len(),
        count(Severity::Lost)
    );
    if converted
        .documents
        .iter()
        .any(|document| document["kind"] == "Secret")
    {
        eprintln!("the output has Secrets with passwords; keep those out of version control");
    }
    Ok(())
}

/// Formats a document as YAML, or as JSON if kubectl would misread the YAML. kubectl parses unquoted strings such as
/// `on` and `1_000` as other types.
fn yaml(document: &serde_json::Value) -> anyhow::Result<String> {
    let text = serde_yaml::to_string(document)?;
    Ok(match api::parse_objects(text.as_bytes()) {
        Ok((read, _)) if read.first().is_some_and(|read| read.value == *document) => text,
        _ => format!("{document:#}\n"),
    })
}
