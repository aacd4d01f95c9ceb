//! Subscribes a follower to its stream's direct gets, once it has caught up.

use std::sync::Arc;
use std::time::Duration;

use replicas::env::Env;
use replicas::leader::{DIRECT_GROUP, GetHandler, LocalStream};
use replicas::replica::Replica;
use tokio::task::AbortHandle;

use super::Listening;

/// Time between two checks of whether a newly started replica has caught up.
const LOOK: Duration = Duration::from_millis(250);
/// The number of entries that a current replica may still have to apply. Under load there are
/// always some.
const NEARLY_ALL: usize = 100;

/// A follower's subscription to direct gets, which ends when this is dropped.
pub(crate) struct FollowerGets(AbortHandle);

impl Drop for FollowerGets {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl FollowerGets {
    pub(crate) fn start(env: Arc<Env>, replica: &Arc<LocalStream>) -> FollowerGets {
        FollowerGets(task_cpu::spawn("follower", run(env, replica.clone())).abort_handle())
    }
}

async fn run(env: Arc<Env>, stream: Arc<LocalStream>) {
    let replica = &stream.replica;
    while !is_current(replica, env.node()) {
        tokio::time::sleep(LOOK).await;
    }
    let handler = GetHandler::new(&stream);
    let mut listening = None;
    loop {
        let is_allowed = {
            let assignment = replica.assignment();
            assignment.config.allow_direct && assignment.suspension().is_none()
        };
        if is_allowed != listening.is_some() {
            listening = is_allowed.then(|| listen(&env, replica, &handler));
        }
        replica.reassigned().await;
    }
}

/// Whether a replica has all that the group had committed at the last contact with its leader.
fn is_current(replica: &Replica, here: consensus::NodeId) -> bool {
    replica.group().is_some_and(|group| {
        group.leader().is_some()
            && !group.is_below_floor()
            && group.members().voters.contains(&here)
            && group.progress().unapplied() <= NEARLY_ALL
    })
}

fn listen(env: &Env, replica: &Replica, handler: &Arc<GetHandler>) -> Listening {
    let bus = env.bus.clone();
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
