//! `/metrics`: the state of the server in Prometheus' text format.
//!
//! Nothing is counted for Prometheus: one collector reads the server's own counters when it is
//! asked. A page stays bounded however much the server holds: of accounts, streams and consumers
//! the first of each kind are shown under their names, the sum of the rest under [`OTHER`].

mod connections;
mod definitions;
mod disk;
mod histogram;
mod jetstream;
mod limits;
mod links;
mod mqtt;
mod process;
mod scheduling;
mod sheet;
mod store;
mod tasks;
mod wal;

use std::sync::Arc;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Registry, TextEncoder};

use crate::Sources;
use sheet::Sheet;

pub(crate) const CONTENT_TYPE: &str = prometheus::TEXT_FORMAT;

/// The label of everything beyond the limits below.
const OTHER: &str = "other";
/// Accounts shown under their own names.
const MAX_ACCOUNTS: usize = 100;
/// Leafnode remotes shown under their own names, and as many gateways.
const MAX_REMOTES: usize = 100;
/// Streams shown under their own names.
const MAX_STREAMS: usize = 1000;
/// Consumers shown under their own names.
const MAX_CONSUMERS: usize = 1000;
/// Further consumers that are shown under their own names because they are stalled or have abandoned messages.
const MAX_TROUBLED_CONSUMERS: usize = 100;
/// Priority classes of consumers shown under their own names.
const MAX_CLASSES: usize = 1000;

/// The page.
pub(crate) fn page(sources: &Arc<Sources>) -> Result<String, prometheus::Error> {
    let registry = Registry::new();
    registry.register(Box::new(ServerCollector(sources.clone())))?;
    TextEncoder::new().encode_to_string(&registry.gather())
}

/// Everything there is to know about one server.
struct ServerCollector(Arc<Sources>);

impl Collector for ServerCollector {
    fn desc(&self) -> Vec<&Desc> {
        definitions::descriptions()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let (sources, mut sheet) = (&self.0, Sheet::default());
        process::fill(sources, &mut sheet);
        tasks::fill(&mut sheet);
        connections::fill(sources, &mut sheet);
        limits::fill(sources, &mut sheet);
        if let Some(engine) = sources.engine() {
            jetstream::fill(&engine, &mut sheet);
            mqtt::fill(engine.mqtt_stats(), &mut sheet);
            disk::fill(engine.env(), &mut sheet);
            wal::fill(&engine.env().wal, &mut sheet);
        }
        store::fill(sources, &mut sheet);
        connections::fill_account_names(sources, &mut sheet);
        sheet.families()
    }
}
