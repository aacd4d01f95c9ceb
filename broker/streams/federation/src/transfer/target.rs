//! Receives the copy of a moving stream into the stream's log. A later leader continues from what was applied.

use std::sync::Arc;

use bytes::Bytes;
use jetstream::command::Action;
use jetstream::stream::Restoration;
use jetstream::{ApiError, Command};
use replicas::bus::Outgoing;
use replicas::env::Env;
use replicas::level::Feature;
use replicas::listening::Listening;
use replicas::replica::Replica;
use tokio::sync::mpsc;

use super::wire::{Part, Progress, Reply, WINDOW};
use crate::Federation;
use crate::service::Mailbox;
use crate::wire::{json, transfer_subject};

/// Receives the parts of the move `id`. Never returns.
pub(super) async fn run(federation: &Federation, replica: &Replica, id: u64) {
    // A standalone server opens its streams before it has a system account.
    while federation.membership().is_none() {
        tokio::time::sleep(super::RETRY).await;
    }
    let (sender, mut messages) = mpsc::channel(2 * WINDOW);
    let (env, mailbox) = (&federation.env, Arc::new(Mailbox(sender)));
    let subject = transfer_subject(id);
    let _listening = Listening::open(&env.bus, env.system_account(), &subject, mailbox.clone());
    let mut expected = None;
    while let Some(message) = messages.recv().await {
        let (Some(to), Some(part)) = (message.reply, Part::decode(message.payload)) else {
            continue;
        };
        let reply = if part.number == 0 || expected == Some((part.session, part.number)) {
            let reply = apply(env, replica, part.commands).await;
            let next = (part.session, part.number.wrapping_add(1));
            expected = matches!(reply, Reply::Applied(_)).then_some(next);
            reply
        } else {
            Reply::Interrupted
        };
        federation.send(Outgoing::new(to, json(&reply)));
    }
}

async fn apply(env: &Env, replica: &Replica, commands: Vec<Bytes>) -> Reply {
    if commands.is_empty() && !replica.confirm_leader().await {
        return Reply::Interrupted;
    }
    for command in commands {
        let action = match Command::decode(command).map(|command| command.action) {
            Ok(action @ (Action::Restore(_) | Action::RememberIds(_))) => action,
            _ => return Reply::Refused("the target cannot read the copy".into()),
        };
        if matches!(&action, Action::Restore(part) if part.has_detached())
            && !env.level.has(Feature::DetachedMessages)
        {
            return Reply::Refused(
                "redriven messages and dead letters on expiry need feature level 6 in the target"
                    .into(),
            );
        }
        replica.pace_copying().await;
        if let Err(reason) = replica.check_copying() {
            replica.memory_share().refuse(reason, 1);
            return Reply::Refused(
                "insufficient storage, memory or account quota in the target".into(),
            );
        }
        match replica.request(action).await {
            Some(Ok(_)) => {}
            Some(Err(error)) if error != ApiError::CLUSTER_NOT_AVAIL => {
                return Reply::Refused(error.to_string());
            }
            _ => return Reply::Interrupted,
        }
    }
    Reply::Applied(replica.read(|machine| Progress {
        has_begun: machine.restoration() != Restoration::Awaited,
        is_complete: machine.is_complete(),
        last_seq: machine.store().last_seq(),
        level: env.level.get(),
    }))
}
