//! `-t`: a dry run of start-up that binds no port, writes no file and contacts no other host.

use anyhow::Context;
use identity::nkey::{KeyPair, Kind};
use pki::ocsp::Staples;
use settings::flags::Flags;
use settings::options::OcspMode;
use settings::{Options, Source};

use crate::snapshot::Snapshot;
use crate::trust::Trust;
use crate::{archive, logging, monitoring, routes, warnings};

/// A configuration that start-up accepts.
pub struct Valid {
    pub digest: String,
    /// The warnings that start-up would log.
    pub warnings: Vec<String>,
}

/// Refuses every configuration that start-up refuses, and with `--test_reload` a file that a reload refuses.
pub fn configuration(flags: &Flags, source: &Source<'_>) -> anyhow::Result<Valid> {
    let digest = Options::check(flags, source)?.config_digest;
    let options = Options::from_flags_and_file(flags, source)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let warnings = warnings::of(&options).collect();
    let trust = runtime.block_on(dry_run(options.clone()))?;
    if let Some(file) = &flags.test_reload {
        let flags = Flags {
            config_file: Some(file.clone()),
            ..flags.clone()
        };
        let reload = || -> anyhow::Result<()> {
            let mut new = Options::from_flags_and_file(&flags, source)?;
            options.reload_into(&new)?;
            runtime.block_on(dry_run(new.clone()))?;
            let _context = runtime.enter();
            trust.compile(&mut new).map(drop)
        };
        reload()
            .with_context(|| format!("configuration file {} cannot be reloaded", file.display()))?;
    }
    Ok(Valid { digest, warnings })
}

async fn dry_run(mut options: Options) -> anyhow::Result<Trust> {
    logging::check(&options.logging)?;
    let snapshot = Snapshot::compile(&mut options, None)?;

    // OCSP stapling uses the disk and the network: check it, then go on without.
    Staples::check(&options)?;
    options.ocsp.mode = OcspMode::Never;

    let server_key = KeyPair::from_entropy(Kind::Server, rand::random());
    let server_id = server_key.public_key();
    let trust = Trust::open(&options, snapshot.logins, server_key).await?;
    trust.open_hub(&options, server_id)?;
    if options.jetstream.enabled
        && let Some(archive) = &options.jetstream.archive
    {
        archive::check(archive).context("jetstream archive")?;
    }
    monitoring::configured(&options)?;
    if options.cluster.port.is_some() {
        routes::urls(&options)?;
    }
    Ok(trust)
}
