//! Reads brokers' reports from their monitoring ports. A forwarded port needs no login, so it also works while logins fail.

use std::net::SocketAddr;
use std::time::Duration;

use diagnostics::Report;
use doctor::{Observation, SAMPLE_INTERVAL, Unreachable};
use reconcile::pages;
use tokio::time::{sleep, timeout};

const REPORT_TIMEOUT: Duration = Duration::from_millis(2500);
const NOT_FOUND: u16 = 404;

/// The outcomes of two requests to one broker.
pub type Samples = [Result<Report, pages::Error>; 2];

pub async fn sample(address: SocketAddr, with_metrics: bool) -> Samples {
    let read = async |path| {
        let report = timeout(
            REPORT_TIMEOUT,
            pages::read(address.ip(), address.port(), None, path, 200),
        )
        .await;
        report
            .map_err(|_| pages::Error::Request(format!("no response within {REPORT_TIMEOUT:?}")))?
    };
    let (earlier, ()) = tokio::join!(read("/diagz"), sleep(SAMPLE_INTERVAL));
    [
        earlier,
        read(if with_metrics {
            "/diagz?metrics=true"
        } else {
            "/diagz"
        })
        .await,
    ]
}

pub fn add(observation: &mut Observation, name: String, samples: Samples) {
    match samples {
        [_, Err(pages::Error::Status(NOT_FOUND))] => observation
            .unseen
            .push(format!("broker {name}, which is older than Weir 0.3.0")),
        [Err(_), Err(error)] => observation.unreachable.push(Unreachable {
            name,
            error: error.to_string(),
        }),
        samples => samples
            .into_iter()
            .flatten()
            .for_each(|report| observation.add(report)),
    }
}
