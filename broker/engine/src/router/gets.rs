//! Direct gets at replicas that follow.
//!
//! They are passed to the leader, so that readers find what they have written. Only while there is none a
//! replica answers them itself, with what it has.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use consensus::Group;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::Listening;
use crate::bus::{Handler, Incoming, Outgoing};
use crate::leader::LocalStream;
use crate::leader::inbox::{Request, RequestKind};
use crate::leader::{DIRECT_GROUP, direct_get};
use crate::replica::Replica;

/// What calls of the API begin with that other replicas pass to the leader, in place of `$JS.API.`.
pub(super) const TO_LEADER: &str = "$JS.LEADER.";

/// Gets that wait to be answered here; clients ask again for what comes on top.
const WAITING_MAX: usize = 1024;
/// Time between two looks whether a replica that has just begun has what the others have.
const LOOK: Duration = Duration::from_millis(250);
/// As many entries it may still have to apply: under load there are always some.
const NEARLY_ALL: usize = 100;

/// Takes direct gets until it is dropped.
pub struct Relay(AbortHandle);

impl Drop for Relay {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Relay {
    pub fn start(replica: &Arc<LocalStream>) -> Relay {
        Relay(tokio::spawn(run(replica.clone())).abort_handle())
    }
}

async fn run(stream: Arc<LocalStream>) {
    let replica = &stream.replica;
    while !is_current(replica) {
        tokio::time::sleep(LOOK).await;
    }
    let (local, mut reads) = mpsc::channel(WAITING_MAX);
    let handler = Arc::new(PassOn {
        replica: Arc::downgrade(&stream),
        local,
    });
    let mut listening = None;
    loop {
        let is_allowed = {
            let assignment = replica.assignment.read();
            assignment.config.allow_direct && assignment.suspension().is_none()
        };
        if is_allowed != listening.is_some() {
            listening = is_allowed.then(|| listen(replica, &handler));
        }
        tokio::select! {
            biased;
            () = replica.reassigned.notified() => {}
            Some(request) = reads.recv() => {
                let mut out = Vec::new();
                direct_get(replica, &request, &mut out);
                replica.env.bus.publish(&replica.account(), &out);
            }
        }
    }
}

/// Whether a replica has what the group had committed when its leader was last heard of.
fn is_current(replica: &Replica) -> bool {
    let here = replica.env.node();
    replica.group().is_some_and(|group| {
        group.leader().is_some()
            && group.members().voters.contains(&here)
            && group.progress().unapplied() <= NEARLY_ALL
    })
}

fn listen(replica: &Replica, handler: &Arc<PassOn>) -> Listening {
    let bus = replica.env.bus.clone();
    let (account, stream) = replica.key();
    let ids = ["", ".>"].map(|rest| {
        let subject = format!("$JS.API.DIRECT.GET.{stream}{rest}");
        bus.subscribe_in_group(&account, &subject, DIRECT_GROUP, handler.clone())
    });
    Listening {
        bus,
        ids: ids.into(),
    }
}

struct PassOn {
    replica: Weak<LocalStream>,
    local: mpsc::Sender<Request>,
}

impl Handler for PassOn {
    fn deliver(&self, message: &Incoming<'_>) {
        let Some(local) = self.replica.upgrade() else {
            return;
        };
        if let Some(leadership) = local.leadership() {
            leadership.inbox.request_or_refuse(
                &*local.replica.env.bus,
                RequestKind::DirectGet,
                message,
            );
        } else if !is_led_elsewhere(&local.replica) || !pass_on(&local.replica, message) {
            let request = Request::new(RequestKind::DirectGet, message);
            self.local.try_send(request).ok();
        }
    }
}

/// Who takes part in an election knows before the last leader that it leads no more.
fn is_led_elsewhere(replica: &Replica) -> bool {
    let leader = replica.group().and_then(Group::leader);
    leader.is_some_and(|leader| leader != replica.env.node())
}

/// Sends a get to the leader; false if it reaches nobody.
fn pass_on(replica: &Replica, message: &Incoming<'_>) -> bool {
    let Some(call) = message.subject.strip_prefix(b"$JS.API.") else {
        return false;
    };
    let subject = [TO_LEADER.as_bytes(), call].concat();
    let passed = Outgoing {
        reply: message.reply.map(Bytes::copy_from_slice),
        headers: Bytes::copy_from_slice(message.headers),
        ..Outgoing::new(subject, Bytes::copy_from_slice(message.payload))
    };
    let missed = replica.env.bus.deliver(message.account, &[passed]);
    missed.is_empty()
}
