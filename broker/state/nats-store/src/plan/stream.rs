//! One stream of a plan, and its form as a backup.

use std::collections::BTreeMap;

use jetstream::consumer::CreateLimits;
use jetstream::snapshot::Restoring;
use jetstream::stream::Position;
use jetstream::{ApiError, StreamConfig};
use serde_json::{Value, json};
use stream_snapshot::legacy::ConsumerState;
use stream_snapshot::{Entry, Item};

use crate::consumer::filters;
use crate::inventory::StreamState;

#[derive(Debug, Clone)]
pub struct PlannedConsumer {
    pub name: String,
    pub config: Value,
    pub state: ConsumerState,
    /// The index of the inventory whose replica is imported; `None` if there is no replica.
    pub store: Option<usize>,
    /// Why that replica was chosen.
    pub reason: &'static str,
}

impl PlannedConsumer {
    /// Its file in a backup.
    pub fn file(&self) -> String {
        // As a `Value`, the state would take ten times the memory.
        let state = serde_json::to_string(&self.state).expect("its keys are numbers");
        format!(r#"{{"config":{},"state":{state}}}"#, self.config)
    }

    /// Whether it has yet to deliver this message, or awaits its acknowledgement.
    pub fn needs(&self, message: &Entry) -> bool {
        let mut filters = filters(&self.config).peekable();
        (message.seq > self.state.delivered.stream_seq
            || self.state.pending.contains_key(&message.seq))
            && (filters.peek().is_none()
                || filters.any(|it| subject::matches(it.as_bytes(), &message.name)))
    }
}

#[derive(Debug, Clone)]
pub struct PlannedStream {
    pub account: String,
    pub name: String,
    /// The index of the inventory whose replica is imported. A memory stream has no messages there.
    pub store: usize,
    /// Why that replica was chosen.
    pub reason: &'static str,
    /// The indexes of the servers that hold it after an import in place. The first is `store`.
    pub placement: Vec<usize>,
    pub created: String,
    pub config: Value,
    pub state: StreamState,
    /// The [`Digest`](crate::Digest) of its messages, if the store was verified.
    pub digest: u32,
    pub source_positions: BTreeMap<String, Position>,
    pub consumers: Vec<PlannedConsumer>,
}

/// A memory stream starts again at its first sequence. Only a mirror then gets the same messages as before.
pub(super) fn keeps_sequences(config: &Value) -> bool {
    config["storage"] != "memory" || config["mirror"].is_object()
}

impl PlannedStream {
    /// Whether the positions of its readers stay valid, so that it may keep its creation time and its identity.
    pub fn keeps_sequences(&self) -> bool {
        keeps_sequences(&self.config)
    }

    pub fn label(&self) -> String {
        format!("{}/{}", self.account, self.name)
    }

    /// The source positions in the format of a backup. A source without an identity adopts its origin's.
    pub fn positions(&self) -> Value {
        let positions = self.source_positions.iter();
        positions
            .map(|(source, at)| json!({"source": source, "seq": at.seq, "identity": at.identity}))
            .collect()
    }

    /// The entries of a backup that precede the messages.
    pub fn files(&self) -> Vec<Entry> {
        let state = json!({
            "messages": self.state.messages,
            "bytes": self.state.bytes,
            "first_seq": self.state.first_seq,
            "last_seq": self.state.last_seq,
            "consumer_count": self.consumers.len(),
            "weir_positions": self.positions(),
        });
        let file = |name: String, content: String| Entry {
            name: name.into(),
            payload: content.into(),
            ..Entry::default()
        };
        let consumers = self.consumers.iter();
        let consumers = consumers.map(|it| file(format!("consumers/{}", it.name), it.file()));
        std::iter::once(file("state.json".to_owned(), state.to_string()))
            .chain(consumers)
            .collect()
    }

    /// Whether a restore would take the configuration and the consumers. `admit` checks the configuration further, and
    /// returns the consumers' limits.
    pub fn validate(
        &self,
        admit: impl FnOnce(&StreamConfig) -> Result<CreateLimits, ApiError>,
    ) -> Result<(), String> {
        let config = serde_json::from_value::<StreamConfig>(self.config.clone());
        let config = config.map_err(|error| format!("unsupported configuration: {error}"))?;
        let limits = admit(&config).map_err(|error| error.to_string())?;
        let mut restoring = Restoring::new(config, limits);
        let mut files = self.files().into_iter();
        let checked = files.try_for_each(|file| restoring.item(Item::Entry(file)).map(drop));
        checked.map_err(|error| error.to_string())
    }
}
