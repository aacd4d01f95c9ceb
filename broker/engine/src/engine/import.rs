//! Lets the servers of a cluster read each other's documents while they import nats-server's stores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::NodeId;
use jetstream::consumer::CreateLimits;
use jetstream::{ApiError, StreamConfig};
use parking_lot::RwLock;
use replicas::meta::Promises;
use replicas::peer::{ImportPage, ImportTopic, rpc};

use super::Engine;

const PAGE_BYTES: usize = 1024 * 1024;
const RPC_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct ImportDocuments(RwLock<BTreeMap<ImportTopic, String>>);

impl ImportDocuments {
    pub(super) fn page(&self, request: &rpc::ReadImport) -> Option<ImportPage> {
        let documents = self.0.read();
        let document = documents.get(&request.topic)?;
        let rest = document.get(request.offset..)?;
        Some(ImportPage {
            text: rest[..rest.floor_char_boundary(PAGE_BYTES)].to_owned(),
            length: document.len(),
        })
    }
}

/// Why another server's document could not be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportReadError {
    Unreachable,
    NotPublished,
}

impl Engine {
    /// Publishes a document to the other servers, or withdraws it.
    pub fn publish_import(&self, topic: ImportTopic, document: Option<String>) {
        let mut documents = self.import.0.write();
        documents.remove(&topic);
        documents.extend(document.map(|document| (topic, document)));
    }

    /// Checks an imported stream against its account's limits, after those in `earlier`. Returns its consumers' limits.
    pub fn try_import(
        &self,
        account: &str,
        config: &StreamConfig,
        bytes: u64,
        earlier: &mut [Promises; 2],
    ) -> Result<CreateLimits, ApiError> {
        crate::api::try_restore(
            &self.cluster,
            self.accounts(),
            account,
            config,
            bytes,
            earlier,
        )
    }

    /// The other members of the cluster, and the connected servers that are about to join.
    pub fn other_servers(&self) -> BTreeSet<NodeId> {
        let mut nodes = self.cluster.servers.connected();
        if let Some(members) = self.meta().group().map(|group| group.members()) {
            nodes.extend(members.voters.into_iter().chain(members.learners));
        }
        nodes.remove(&self.env().node());
        nodes
    }

    pub async fn read_import(
        &self,
        node: NodeId,
        topic: ImportTopic,
    ) -> Result<String, ImportReadError> {
        let mut document = String::new();
        loop {
            let request = rpc::ReadImport {
                topic,
                offset: document.len(),
            };
            let reply = rpc::call(&*self.env().peers, node, &request, RPC_TIMEOUT).await;
            let page = reply.ok_or(ImportReadError::Unreachable)?;
            let page = page.ok_or(ImportReadError::NotPublished)?;
            document.push_str(&page.text);
            if document.len() >= page.length || page.text.is_empty() {
                return Ok(document);
            }
        }
    }
}
