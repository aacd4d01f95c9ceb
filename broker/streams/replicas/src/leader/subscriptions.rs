//! The subjects a stream's leader listens on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use budget::{Reason, Share, Ticket};
use jetstream::ApiError;
use jetstream::api::publish::PubAckWriter;

use super::ack_scope::{AckScope, ack_subjects};
use super::rate_limit::RateLimit;
use super::{GetHandler, Leadership, LocalStream};
use crate::bus::{Bus, Handler, Incoming, Trace};
use crate::leader::inbox::RequestKind;
use crate::listening::Listening;
use crate::memory;
use crate::replica::Replica;
use crate::replica::acks::publish_reply;

/// Listening ends when this is dropped, in the order of the fields.
pub struct Subscriptions {
    bus: Arc<dyn Bus>,
    account: String,
    /// The stream's subjects, each with its subscription.
    subjects: BTreeMap<String, Listening>,
    _requests: Vec<Listening>,
    /// The direct get subjects that are served, each with its subscription.
    direct: Vec<(String, Listening)>,
    gets: Arc<GetHandler>,
    rate_limit: Arc<RateLimit>,
    no_ack: Arc<AtomicBool>,
}

/// The queue group of the servers that answer a stream's direct gets.
pub const DIRECT_GROUP: &str = "_sys_";

impl Subscriptions {
    /// Listens for publishes to the stream and for acknowledgements.
    pub(crate) fn open(local: &Arc<LocalStream>, leadership: &Arc<Leadership>) -> Self {
        let replica = &local.replica;
        let bus = replica.env.bus.clone();
        let account = replica.account();
        let stream = AckScope::of(replica).stream_tokens;
        let acks = ack_subjects(replica).into_iter();
        let acks = acks.map(|subject| (RequestKind::Ack, subject));
        let flow_control = [(RequestKind::FlowControl, format!("$JS.FC.{stream}.*.*"))];
        let requests = acks.chain(flow_control).map(|(kind, subject)| {
            let handler = Requests::new(&bus, leadership, kind);
            Listening::open(&bus, &account, &subject, handler)
        });
        let mut subscriptions = Subscriptions {
            _requests: requests.collect(),
            bus,
            account,
            subjects: BTreeMap::new(),
            direct: Vec::new(),
            gets: GetHandler::new(local),
            rate_limit: Arc::default(),
            no_ack: Arc::default(),
        };
        subscriptions.follow_config(replica, leadership);
        subscriptions
    }

    /// Subscribes to exactly these direct get subjects, given without the prefix up to `DIRECT.GET.`.
    pub(crate) fn answer_direct_gets(&mut self, desired: &[String]) {
        self.direct.retain(|(known, _)| desired.contains(known));
        for gets in desired {
            if self.direct.iter().any(|(known, _)| known == gets) {
                continue;
            }
            let subject = format!("$JS.API.DIRECT.GET.{gets}");
            let (bus, account) = (self.bus.clone(), &self.account);
            let id = bus.subscribe_in_group(account, &subject, DIRECT_GROUP, self.gets.clone());
            let listening = Listening { bus, ids: vec![id] };
            self.direct.push((gets.clone(), listening));
        }
    }

    /// Listens on the subjects that the stream's configuration names now.
    pub(crate) fn follow_config(&mut self, replica: &Replica, leadership: &Arc<Leadership>) {
        let config = replica.config();
        self.rate_limit.follow(&config);
        self.no_ack.store(config.no_ack, Ordering::Relaxed);
        let desired = BTreeSet::from_iter(&config.subjects);
        self.subjects.retain(|it, _| desired.contains(it));
        let captured = replica.assignment().for_mqtt();
        let publishes: Arc<dyn Handler> = Arc::new(Publishes {
            bus: self.bus.clone(),
            acks: replica.acks.clone(),
            share: replica.memory_share().clone(),
            leadership: leadership.clone(),
            stream: config.name,
            captured,
            rate_limit: self.rate_limit.clone(),
            no_ack: self.no_ack.clone(),
        });
        // The MQTT session store proposes its records itself.
        for subject in config.subjects {
            if !self.subjects.contains_key(&subject) && subject != wire::mqtt::STATE {
                let opened = Listening::open(&self.bus, &self.account, &subject, publishes.clone());
                self.subjects.insert(subject, opened);
            }
        }
    }
}

struct Publishes {
    bus: Arc<dyn Bus>,
    acks: PubAckWriter,
    share: Arc<Share>,
    leadership: Arc<Leadership>,
    stream: String,
    captured: mqtt::capture::Stream,
    rate_limit: Arc<RateLimit>,
    no_ack: Arc<AtomicBool>,
}

impl Handler for Publishes {
    fn reads_consumers(&self) -> bool {
        true
    }

    fn deliver(&self, message: &Incoming<'_>) {
        if self.captured.ignores(message.subject, message.headers) {
            // The message arrives by another path, but still counts towards the rate.
            self.rate_limit.admits(message);
            return;
        }
        // Strip the status from the headers, or clients would mistake the stored message for a status from their consumer.
        let without_status = wire::headers::without_status(message.headers);
        let message = &Incoming {
            headers: without_status.as_deref().unwrap_or(message.headers),
            ..*message
        };
        self.leadership.order.hear(message);
        let outcome = match message.trace {
            _ if !self.rate_limit.admits(message) => self.throttle(message),
            None => (self.leadership.inbox.publish(message)).map_err(|reason| self.refuse(reason)),
            Some(trace) => self.publish_followed(message, trace),
        };
        if let (Err(error), Some(reply)) = (outcome, message.reply)
            && !self.no_ack.load(Ordering::Relaxed)
        {
            let refusal = publish_reply(&self.acks, reply.to_vec(), &Err(error));
            self.bus.publish(message.account, &[refusal]);
        }
    }

    fn backpressure(&self) -> Option<Ticket> {
        self.leadership.inbox.publish_ticket()
    }

    fn start_dry_run(&self, message: &Incoming<'_>) {
        if let Some(trace) = message.trace {
            let follower = trace.enter(&self.stream);
            // If there are too many dry runs, the trace only reports that the message reached the stream.
            self.leadership.inbox.start_dry_run(message, follower).ok();
        }
    }
}

impl Publishes {
    fn refuse(&self, reason: Reason) -> ApiError {
        self.share.refuse_at(Some(&self.stream), reason, 1);
        memory::error_for(reason)
    }

    #[cold]
    fn throttle(&self, message: &Incoming<'_>) -> Result<(), ApiError> {
        let headers = Incoming {
            payload: b"",
            ..*message
        };
        self.leadership
            .inbox
            .request(RequestKind::Throttled, &headers)
            .map_err(|_| self.refuse(Reason::StreamRate))
    }

    #[cold]
    fn publish_followed(&self, message: &Incoming<'_>, trace: &dyn Trace) -> Result<(), ApiError> {
        let follower = trace.enter(&self.stream);
        let headers = trace.kept_headers(message.headers);
        let message = Incoming {
            headers: &headers,
            ..*message
        };
        let inbox = &self.leadership.inbox;
        let outcome = inbox.publish_followed(&message, follower.clone());
        let outcome = outcome.map_err(|reason| self.refuse(reason));
        outcome.inspect_err(|error| follower.decided(Err(error.to_string())))
    }
}

/// Queues one kind of request for the leader's task.
pub struct Requests {
    bus: Arc<dyn Bus>,
    kind: RequestKind,
    leadership: Arc<Leadership>,
}

impl Requests {
    pub fn new(bus: &Arc<dyn Bus>, leadership: &Arc<Leadership>, kind: RequestKind) -> Arc<Self> {
        Arc::new(Requests {
            bus: bus.clone(),
            kind,
            leadership: leadership.clone(),
        })
    }
}

impl Handler for Requests {
    fn deliver(&self, message: &Incoming<'_>) {
        self.leadership
            .inbox
            .request_or_refuse(&*self.bus, self.kind, message);
    }

    fn backpressure(&self) -> Option<Ticket> {
        self.leadership.inbox.request_ticket()
    }
}
