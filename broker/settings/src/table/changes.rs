//! What a reload logs, and which part of the server has to act on it.

/// A part of a server that takes in changes as one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Logging,
    Limits,
    /// Users, accounts, and everything else that decides who may do what.
    Accounts,
    /// TLS on the client port.
    Tls,
    /// The listener for WebSocket clients.
    WebSocket,
    Mqtt,
    /// Everything about the cluster but its routes.
    Cluster,
    Routes,
    Leafnodes,
    Gateway,
    /// Addresses that clients are told.
    Advertise,
    /// What is only shown or used to place replicas: tags, metadata.
    Facts,
    /// The pid file and the ports file.
    Files,
    /// When segments are archived, and how much of the archive is kept here.
    Archive,
    /// Whether JetStream is on, and how much it offers to streams.
    JetStream,
}

/// One option that changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub part: Part,
    /// The option and its new value, for the log: `max_payload = 1024`.
    pub text: String,
}

/// The changes that the rows have found so far.
#[derive(Default)]
pub(crate) struct Changes(pub Vec<Change>);

impl Changes {
    pub fn add(&mut self, part: Part, text: impl Into<String>) {
        let text = text.into();
        self.0.push(Change { part, text });
    }

    /// For a line that several options share.
    pub fn add_once(&mut self, part: Part, text: &str) {
        if self.0.iter().all(|change| change.text != text) {
            self.add(part, text);
        }
    }
}
