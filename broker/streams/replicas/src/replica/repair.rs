//! Gets a corrupt message back from another replica.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::MachineError;
use messages::StoredMessage;
use tokio::task::JoinSet;

use crate::peer::{MessageCopy, rpc};
use crate::replica::Replica;

/// How long one replica is waited for.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of one stream's messages that are requested at a time.
const REPAIRS_AT_A_TIME: usize = 64;

/// Starts the repair of one message; each read of the message starts it again.
pub fn request(replica: &Replica, seq: u64) {
    if let Some(replica) = replica.this() {
        task_cpu::spawn("jetstream", async move {
            let (account, stream) = replica.key();
            if repair(&replica, seq).await {
                tracing::warn!(
                    account,
                    stream,
                    seq,
                    "corrupt message repaired from a replica"
                );
            } else {
                tracing::error!(
                    account,
                    stream,
                    seq,
                    "cannot repair corrupt message: no replica has a copy"
                );
            }
        });
    }
}

/// Repairs all messages of a stream that are known to be corrupt, unless that is going on already.
pub async fn repair_known(replica: Arc<Replica>) {
    if let Ok(_turn) = replica.files.repairing.try_lock() {
        repair_all(&replica, known(&replica)).await;
    }
}

/// The messages that are known to be corrupt, and that another replica may still have.
pub fn known(replica: &Replica) -> Vec<u64> {
    let state = replica.owner.read();
    let store = state.untracked().machine.store();
    let mut damaged = store.damaged();
    damaged.retain(|seq| !store.is_given_up(*seq));
    damaged
}

/// Repairs many messages, and reports how many.
pub(crate) async fn repair_all(replica: &Arc<Replica>, seqs: Vec<u64>) {
    let mut missing = Vec::new();
    let count = seqs.len();
    for some in seqs.chunks(REPAIRS_AT_A_TIME) {
        if replica.has_ended() {
            return;
        }
        let mut repairs = JoinSet::new();
        for seq in some.iter().copied() {
            let replica = replica.clone();
            repairs.spawn(async move { (!repair(&replica, seq).await).then_some(seq) });
        }
        missing.extend(repairs.join_all().await.into_iter().flatten());
    }
    // The stream may have removed a message meanwhile, or another task may have repaired it.
    let damaged: BTreeSet<u64> = known(replica).into_iter().collect();
    missing.retain(|seq| damaged.contains(seq));
    let (account, stream) = replica.key();
    if count > missing.len() {
        let repaired = count - missing.len();
        tracing::warn!(
            account,
            stream,
            repaired,
            "corrupt messages repaired from replicas"
        );
    }
    if let Some(first) = missing.iter().min() {
        let count = missing.len();
        tracing::error!(
            account,
            stream,
            count,
            first,
            "cannot repair corrupt messages: no replica has a copy"
        );
    }
}

/// Repairs a message with the copy of the first replica that has one; false if none has.
pub(crate) async fn repair(replica: &Replica, seq: u64) -> bool {
    fetch(replica, seq)
        .await
        .is_some_and(|message| replica.repair(message).is_ok())
}

/// Fetches a message from the first other replica that has it.
pub(super) async fn fetch(replica: &Replica, seq: u64) -> Option<StoredMessage> {
    search(replica, seq).await.ok()?
}

/// As [`fetch`], but fails if the message may still exist: no replica has replied, or one that is online has not.
async fn search(replica: &Replica, seq: u64) -> Result<Option<StoredMessage>, MachineError> {
    let (mut has_reply, mut has_timeout) = (false, false);
    let (group, mut replicas) = (replica.id(), replica.assignment().replicas.clone());
    replicas.retain(|node| *node != replica.env.node());
    let query = rpc::FetchMessage { group, seq };
    for node in replicas {
        let call = rpc::call(&*replica.env.peers, node, &query, RESPONSE_TIMEOUT);
        match call.await {
            Some(Some(copy)) if copy.seq == seq => return Ok(Some(message(copy))),
            Some(_) => has_reply = true,
            None => has_timeout |= replica.env.peers.is_online(node),
        }
    }
    match has_reply && !has_timeout {
        true => Ok(None),
        false => Err(MachineError::passing(format!(
            "waiting for another replica to repair message {seq}"
        ))),
    }
}

/// Whether every other replica confirms that it lacks a message.
pub(super) async fn is_lost_elsewhere(replica: &Replica, seq: u64) -> bool {
    let (group, holders) = (replica.id(), Vec::from_iter(replica.assignment().holders()));
    let (env, query) = (&replica.env, rpc::LacksMessage { group, seq });
    for node in holders {
        if node != env.node() {
            let reply = rpc::call(&*env.peers, node, &query, RESPONSE_TIMEOUT).await;
            if reply != Some(true) {
                return false;
            }
        }
    }
    true
}

/// Gives up a corrupt message if no other replica has it either.
pub async fn give_up_if_lost(replica: &Replica, seq: u64) {
    if is_lost_elsewhere(replica, seq).await {
        replica.read(|machine| machine.store().give_up(seq));
    }
}

/// Durably repairs a corrupt message, in a replica that has not joined its group yet. Returns false if no other replica
/// has the message any more.
///
/// # Errors
/// The disk has no room for it, or does not work, or the other replicas do not reply.
pub async fn restore(replica: &Arc<Replica>, seq: u64) -> Result<bool, MachineError> {
    // Corruption shows only when the message is read.
    match replica.message_in_background(seq).await {
        Err(error) if error.seq_to_repair().is_some() => {}
        _ => return Ok(true),
    }
    let found = search(replica, seq).await?;
    if found.is_none_or(|message| replica.repair(message).is_err()) {
        return Ok(false);
    }
    replica.store_as_opened().await.map(|()| true)
}

/// This server's copy of a message, for another server.
pub async fn copy(replica: &Replica, seq: u64) -> Option<MessageCopy> {
    let message = replica.copy_for_replica(seq).await?;
    Some(MessageCopy {
        seq,
        time_ns: message.time_ns,
        subject: message.subject.to_vec(),
        headers: message.headers.to_vec(),
        payload: message.payload.to_vec(),
    })
}

fn message(copy: MessageCopy) -> StoredMessage {
    StoredMessage {
        seq: copy.seq,
        time_ns: copy.time_ns,
        subject: Bytes::from(copy.subject),
        headers: Bytes::from(copy.headers),
        payload: Bytes::from(copy.payload),
    }
}

pub fn repair_if_corrupt(replica: &Replica, error: &messages::Error) {
    if let Some(seq) = error.seq_to_repair() {
        request(replica, seq);
    } else if !matches!(error, messages::Error::Withheld { .. }) {
        let (account, stream) = replica.key();
        tracing::error!(account, stream, %error, "cannot read the message store");
    }
}
