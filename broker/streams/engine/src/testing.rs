//! A standalone engine in memory, without clients or peers, for tests.

use std::sync::Arc;

use bytes::Bytes;
use jetstream::StreamConfig;
use replicas::meta::MetaCommand;
pub use replicas::testing::{ACCOUNT, assignment};
use replicas::testing::{Unconnected, custom_env};
use storage::fs::SimFs;

#[cfg(test)]
use crate::router::Job;
use crate::{Engine, Start};

/// An engine that has not been started. No thread writes its log.
pub fn lone_server() -> (Engine, Start) {
    lone_server_on(Arc::new(Unconnected))
}

/// The same, with this bus.
pub fn lone_server_on(bus: Arc<dyn replicas::bus::Bus>) -> (Engine, Start) {
    Engine::new(custom_env(bus, SimFs::new(1), None)).expect("the meta group opens")
}

/// A request without a body for this call of the API, `STREAM.LIST`.
#[cfg(test)]
pub(crate) fn job(call: &str) -> Job {
    Job {
        account: ACCOUNT.into(),
        subject: format!("$JS.API.{call}"),
        reply: "reply".into(),
        ..Job::default()
    }
}

/// The command that adds a stream with a setting that this server does not know.
pub fn add_newer_stream(name: &str) -> Bytes {
    let stream = Box::new(assignment(StreamConfig {
        name: name.into(),
        ..StreamConfig::default()
    }));
    let text = MetaCommand::AddStream {
        stream,
        reply: None,
    };
    let text = String::from_utf8(text.encode().to_vec()).expect("it is JSON");
    let newer = text.replace(r#""config":{"#, r#""config":{"colour":"red","#);
    assert!(MetaCommand::decode(newer.as_bytes()).is_ok());
    newer.into()
}
