//! Examines the brokers of a data directory of `weir up`.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use anyhow::ensure;
use futures::future::join_all;

use super::bundle::LOG_BYTES_MAX;
use super::{Evidence, monitor};
use crate::{brokers, local_status};

pub fn is_data(path: &Path) -> bool {
    brokers::configured(path).is_ok_and(|brokers| !brokers.is_empty())
}

pub async fn gather(data: &Path, is_bundled: bool) -> anyhow::Result<Evidence> {
    let brokers = brokers::configured(data)?;
    ensure!(
        !brokers.is_empty(),
        "{} is not a data directory of weir up",
        data.display()
    );
    let samples = join_all(
        brokers
            .iter()
            .map(|it| monitor::sample(it.monitor, is_bundled)),
    )
    .await;
    let mut evidence = Evidence::default();
    let observation = &mut evidence.observation;
    for (broker, samples) in brokers.into_iter().zip(samples) {
        monitor::add(observation, broker.name.clone(), samples);
        match is_bundled.then(|| tail(&broker.log)) {
            Some(Ok(log)) => evidence.logs.push((broker.name, log)),
            Some(Err(error)) => observation
                .unseen
                .push(format!("the log of broker {}: {error}", broker.name)),
            None => {}
        }
    }
    match local_status::read(data) {
        Ok(resources) => {
            (observation.resources, observation.renews_credentials) = (resources, true)
        }
        Err(_) => observation.unseen.push(
            "resources and bridges, because weir up is not running or still starting".to_owned(),
        ),
    }
    Ok(evidence)
}

fn tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(
        file.metadata()?.len().saturating_sub(LOG_BYTES_MAX),
    ))?;
    let mut bytes = Vec::new();
    file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
