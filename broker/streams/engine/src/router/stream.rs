//! Switches one stream's traffic as its replica changes roles.

use std::sync::{Arc, Weak};

use consensus::NodeId;
use jetstream::consumer::End;
use replicas::bus::{Handler, Incoming};
use replicas::leader::inbox::RequestKind;
use replicas::leader::{GetHandler, Leader, Leadership, LocalStream, Requests, TO_LEADER};

use super::gets::FollowerGets;
use super::pulls::{PULL_GROUP, PullBuffer, pull_subject};
use super::{Listening, Router, publishes, reply, waiting_pulls};

pub(crate) struct StreamRoutes {
    router: Arc<Router>,
    local: Arc<LocalStream>,
    /// Kept even while this replica leads, so that the other servers already know its subscription when it becomes a
    /// follower again.
    gets: Option<FollowerGets>,
    pulls: Option<PullBuffer>,
    to_leader: Option<Listening>,
    /// A server that did not respond to the oldest deferred batch, and may have accepted it.
    in_doubt: Option<NodeId>,
}

impl StreamRoutes {
    pub(crate) fn new(router: Arc<Router>, local: Arc<LocalStream>) -> Self {
        StreamRoutes {
            router,
            local,
            gets: None,
            pulls: None,
            to_leader: None,
            in_doubt: None,
        }
    }

    /// Directs pull requests, relayed gets and deferred publishes to the leader on this server.
    pub(crate) async fn lead(&mut self, leadership: &Arc<Leadership>) {
        let bus = self.router.cluster.env.bus.clone();
        let (account, stream) = self.local.replica.key();
        let handler = |handler: Arc<dyn Handler>| {
            Arc::new(ToLeader {
                router: Arc::downgrade(&self.router),
                handler,
            })
        };
        let pulls = handler(Requests::new(&bus, leadership, RequestKind::Pull));
        let subject = pull_subject(&stream);
        let mut ids = vec![bus.subscribe_in_group(&account, &subject, PULL_GROUP, pulls)];
        if self.router.cluster.env.is_clustered() {
            let subjects = ["", ".>"].map(|rest| format!("{TO_LEADER}DIRECT.GET.{stream}{rest}"));
            ids.extend(subjects.map(|subject| {
                bus.subscribe(&account, &subject, handler(GetHandler::new(&self.local)))
            }));
            waiting_pulls::resume(&self.router, &self.local, leadership);
        }
        self.to_leader = Some(Listening { bus, ids });
        publishes::forward(&self.router.cluster.env, &self.local, &mut self.in_doubt).await;
    }

    /// Ends a leadership, and buffers its unhandled requests for the next leader.
    pub(crate) fn step_down(&mut self, leader: Leader, why: End) {
        let has_successor = why == End::LeadershipChange && !self.local.replica.has_ended();
        // Start buffering before the leader unsubscribes, so that pull requests have a subscriber at every moment.
        if has_successor {
            self.buffer_pulls();
        }
        let is_handed_over = leader.leadership().is_handed_over();
        let buffer = self.pulls.as_ref().filter(|_| has_successor);
        if let Some(buffer) = buffer.filter(|_| is_handed_over) {
            buffer.hold_late_acks(&self.router);
        }
        self.to_leader = None;
        let requests = leader.stop(why).into_iter();
        if let Some(buffer) = buffer {
            requests
                .filter(|it| matches!(it.kind, RequestKind::Pull | RequestKind::Ack))
                .for_each(|request| buffer.hold(request));
        }
        if !is_handed_over {
            waiting_pulls::dismissed(&self.router, &self.local);
        }
    }

    /// Directs everything to the leader on another server, once there is one. Never ends.
    pub(crate) async fn follow(&mut self) {
        self.gets.get_or_insert_with(|| {
            FollowerGets::start(self.router.cluster.env.clone(), &self.local)
        });
        self.buffer_pulls();
        loop {
            publishes::forward(&self.router.cluster.env, &self.local, &mut self.in_doubt).await;
            self.local.replica.deferred().await;
        }
    }

    fn buffer_pulls(&mut self) {
        // While a stream is arriving, its messages are handled by the source cluster.
        if !self.local.replica.assignment().is_arriving() {
            let previous = self.pulls.take();
            self.pulls = Some(PullBuffer::start(&self.router, &self.local, previous));
        }
    }
}

/// Handles requests for the leader, which may have been forwarded by another server.
struct ToLeader {
    router: Weak<Router>,
    handler: Arc<dyn Handler>,
}

impl Handler for ToLeader {
    fn deliver(&self, message: &Incoming<'_>) {
        match message.connection {
            0 => {
                if let Some(router) = self.router.upgrade() {
                    reply::take(&router, &self.handler, message);
                }
            }
            // The subscriptions of this server's own clients are already known.
            _ => self.handler.deliver(message),
        }
    }

    fn backpressure(&self) -> Option<budget::Ticket> {
        self.handler.backpressure()
    }
}
