//! This server's Raft groups and queue lengths, for monitoring.

use consensus::Group;

use crate::Engine;

/// One replicated group that this server takes part in.
pub struct RaftGroup {
    /// The account of the group's stream; the system account for the meta group.
    pub account: String,
    /// The group's name, as stream info also shows it.
    pub name: String,
    pub group: Group,
}

/// One queue of this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queue {
    pub name: String,
    /// The number of queued items.
    pub pending: usize,
}

impl Engine {
    /// Every replicated group of this server; none on a standalone server.
    pub fn raft_groups(&self) -> Vec<RaftGroup> {
        if !self.env().is_clustered() {
            return Vec::new();
        }
        let meta = self.meta().group().map(|group| RaftGroup {
            account: self.cluster.env.system_account().to_owned(),
            name: crate::health::META_NAME.to_owned(),
            group,
        });
        let replicas = self.cluster.registry.all().into_iter();
        let of_streams = replicas.filter_map(|local| {
            let group = local.replica.group().filter(|it| it.is_replicated())?;
            Some(RaftGroup {
                account: local.replica.account(),
                name: coordination::info::raft_group_name(local.replica.id()),
                group: group.clone(),
            })
        });
        meta.into_iter().chain(of_streams).collect()
    }

    /// The lengths of the API queue, the inboxes of the streams that this server leads, and the queues of its groups.
    /// They use nats-server's names where it has a corresponding queue.
    pub fn queues(&self) -> Vec<Queue> {
        let mut queues = vec![Queue {
            name: "JetStream API queue".to_owned(),
            pending: self.waiting_requests(),
        }];
        for local in self.cluster.registry.all() {
            let Some(leadership) = local.leadership() else {
                continue;
            };
            let (account, stream) = local.replica.key();
            let (messages, requests) = leadership.inbox.waiting();
            let requests = requests + local.gets.waiting();
            for (what, pending) in [("messages", messages), ("requests", requests)] {
                let name = format!("[ACC:{account}] stream '{stream}' {what}");
                queues.push(Queue { name, pending });
            }
        }
        for raft in self.raft_groups() {
            let (account, name, progress) = (raft.account, raft.name, raft.group.progress());
            let waiting = [
                ("entry", progress.proposed),
                ("appendEntry", progress.requests),
                ("committedEntry", progress.unapplied()),
            ];
            for (what, pending) in waiting {
                let name = format!("[ACC:{account}] RAFT '{name}' {what}");
                queues.push(Queue { name, pending });
            }
        }
        queues
    }
}
