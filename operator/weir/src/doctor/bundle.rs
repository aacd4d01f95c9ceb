//! The support archive. It is built from what has no secrets or payloads: no configuration, spec or Secret is ever read for it.

use std::io::Write as _;
use std::path::Path;

use anyhow::Context as _;
use doctor::Diagnosis;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;

use super::Evidence;

/// The limit on each broker's log.
pub const LOG_BYTES_MAX: u64 = 4 << 20;
/// Debug and trace lines can hold payloads and logins.
const LEVELS: [&str; 4] = ["INF", "WRN", "ERR", "FTL"];

pub fn write(path: &Path, diagnosis: &Diagnosis, evidence: &Evidence) -> anyhow::Result<()> {
    let archive = pack(&files(diagnosis, evidence), evidence.observation.now as u64)?;
    let directory = path
        .parent()
        .filter(|it| !it.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    // A temporary file is readable only by its owner.
    let written = tempfile::NamedTempFile::new_in(directory).and_then(|mut file| {
        file.write_all(&archive)?;
        Ok(file.persist(path)?)
    });
    written
        .map(drop)
        .with_context(|| format!("cannot write {}", path.display()))
}

fn files(
    diagnosis: &Diagnosis,
    Evidence {
        observation,
        logs,
        files: further,
    }: &Evidence,
) -> Vec<(String, String)> {
    let mut files = vec![
        (
            "version.txt".to_owned(),
            format!("weir {}\n", env!("CARGO_PKG_VERSION")),
        ),
        ("doctor.txt".to_owned(), diagnosis.to_string()),
        (
            "doctor.json".to_owned(),
            format!("{:#}\n", json!(diagnosis)),
        ),
        (
            "resources.json".to_owned(),
            format!("{:#}\n", json!(observation.resources)),
        ),
    ];
    files.extend_from_slice(further);
    for sample in &observation.samples {
        let mut report = sample.latest.clone();
        files.extend(
            report
                .metrics
                .take()
                .map(|page| (of_broker(&report.server, "metrics.txt"), page)),
        );
        files.push((
            of_broker(&report.server, "diagz.json"),
            format!("{:#}\n", json!(report)),
        ));
    }
    files.extend(
        logs.iter()
            .map(|(broker, log)| (of_broker(broker, "broker.log"), without_traces(log))),
    );
    files
}

/// The archive path of a broker's file. The server chooses its own name, so it is sanitized against path traversal.
pub fn of_broker(name: &str, file: &str) -> String {
    let is_special = |c: char| !c.is_alphanumeric() && c != '-';
    format!("brokers/{}/{file}", name.replace(is_special, "_"))
}

/// Keeps the lines of the form `[PID] DATE TIME [LEVEL] …` with one of the [`LEVELS`].
pub fn without_traces(log: &str) -> String {
    let is_kept = |line: &&str| {
        let mut brackets = line
            .split('[')
            .filter_map(|part| Some(part.split_once(']')?.0));
        let has_pid = line.starts_with('[')
            && brackets
                .next()
                .is_some_and(|pid| pid.parse::<u32>().is_ok());
        has_pid && brackets.next().is_some_and(|level| LEVELS.contains(&level))
    };
    log.split_inclusive('\n').filter(is_kept).collect()
}

fn pack(files: &[(String, String)], unix_seconds: u64) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(unix_seconds);
        archive.append_data(&mut header, format!("weir-bundle/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_lines_above_debug_are_kept() {
        let kept = "[7] 2026/01/01 10:00:00.1 [WRN] limit reached [x]\n";
        let log = format!(
            "rest of a [INF] line\n{kept}[7] 2026/01/01 10:00:00.2 [TRC] MSG_PAYLOAD: [\"[INF] secret\"]\n[7] [DBG] login\n"
        );
        assert_eq!(without_traces(&log), kept);
    }

    #[test]
    fn a_server_s_name_stays_in_its_directory() {
        assert_eq!(of_broker("../a-1", "x"), "brokers/___a-1/x");
    }
}
