//! The JetStream API: which server answers which request, and how.
//!
//! Every server with JetStream hears every request. The meta leader answers those about the set of
//! streams, a stream's leader those about the stream; all others keep silent.

mod account;
mod assignment;
mod backups;
mod changes;
mod consumers;
mod desired;
mod direct;
mod early;
mod late;
mod leaders;
mod messages;
mod moves;
mod offline;
mod rescue;
mod servers;
mod streams;
mod waiting;
mod workers;

use std::sync::Arc;

use bytes::Bytes;
use consensus::BoxFuture;
use jetstream::ApiError;
use jetstream::api::stream::ConfigRequest;
use jetstream::api::{self, ApiRequest, Verb};
use jetstream::json::{self, Unknown};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use crate::asset::{Asset, Undecided};
use crate::audit::{self, Audit};
use crate::bus::{Handler, Outgoing, SubscriptionId};
use crate::engine::Engine;
use crate::env::Env;
use crate::lead::ConsumerLock;
use crate::meta::ReplyTo;

pub use changes::check_consumers_here;
pub use consumers::{consumer_info, limits as consumer_limits};
pub use direct::direct_get;
pub use leaders::{cluster_info, raft_group_name};
pub use offline::MAX_WAITING as MAX_REFUSALS;
pub use streams::{announce, local_stream_infos, stream_info};
pub use waiting::{RequestKey, Waiting};

pub(crate) use early::Room as EarlyRoom;
pub(crate) use early::ask_next_leader;
pub(crate) use late::{
    Known as KnownRequests, Passed as PassedRequest, Proposed as ProposedRequests,
    take as take_passed,
};
pub(crate) use workers::start as serve_requests;

/// A request waiting for a worker.
#[derive(Debug, Clone)]
pub struct Job {
    pub account: String,
    pub subject: String,
    pub reply: String,
    pub headers: Bytes,
    pub payload: Bytes,
    /// The client of this server that asks; 0 if it is not one of them.
    pub connection: u64,
    /// Who asks, as the server describes clients; null as long as nobody needs to know.
    pub client: Value,
    /// Somebody listens to what is asked and answered.
    pub is_audited: bool,
    /// Fields that nobody knows are passed over.
    pub is_tolerated: bool,
    /// Another server got it, too late.
    pub is_passed: bool,
    /// How long it waits for a leader, once it had to.
    pub waits_until: Option<Instant>,
}

impl Job {
    pub fn reply_to(&self) -> ReplyTo {
        ReplyTo {
            account: self.account.clone(),
            subject: self.reply.clone(),
            client: self.client.clone(),
            audit: self.is_audited.then(|| Box::new(Audit::of(self))),
        }
    }

    /// What the request says, read by a function that refuses unknown fields.
    pub fn read<T: DeserializeOwned>(
        &self,
        parse: impl Fn(&[u8]) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        self.read_or(parse, json::parse_tolerantly)
    }

    /// The same for requests that need not say anything: what is not meant to be JSON says nothing.
    pub fn read_if_any<T: DeserializeOwned + Default>(&self) -> Result<T, ApiError> {
        match json::is_structured(&self.payload) {
            true => self.read(json::parse),
            false => Ok(T::default()),
        }
    }

    /// The same for requests that are a stream's configuration.
    pub fn read_config(&self) -> Result<ConfigRequest, ApiError> {
        self.read_or(
            |text| ConfigRequest::parse(text, Unknown::Shown),
            |text| ConfigRequest::parse(text, Unknown::PassedOver),
        )
    }

    fn read_or<T>(
        &self,
        strictly: impl Fn(&[u8]) -> Result<T, ApiError>,
        tolerantly: impl Fn(&[u8]) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        strictly(&self.payload).or_else(|error| {
            if !self.is_tolerated {
                return Err(error);
            }
            let (account, subject) = (&self.account, &self.subject);
            tracing::warn!("Invalid JetStream request '{account} > {subject}': {error}");
            tolerantly(&self.payload)
        })
    }
}

/// How a request ends on this server.
pub enum Outcome {
    /// The response, complete with its type.
    Response(Vec<u8>),
    /// The response about a created or updated consumer, which stays locked until this is sent.
    Consumer {
        headers: Vec<u8>,
        response: Vec<u8>,
        lock: ConsumerLock,
    },
    Refused(ApiError),
    /// The response, and what goes on after it.
    Begun {
        response: Vec<u8>,
        work: BoxFuture<'static, ()>,
    },
    /// Another server answers, or this one does later.
    Silent,
    /// This server does not lead any more, or is not sure to. The next leader answers.
    Leaderless,
}

impl From<Undecided> for Outcome {
    fn from(undecided: Undecided) -> Self {
        match undecided {
            Undecided::Refused => Outcome::Leaderless,
            // To do it again might undo what came after it.
            Undecided::Unknown => Outcome::Silent,
        }
    }
}

impl Outcome {
    pub fn respond<T: Serialize>(verb: Verb, body: &T) -> Self {
        Outcome::Response(api::respond(verb.response_name(), body))
    }
}

impl From<ApiError> for Outcome {
    fn from(error: ApiError) -> Self {
        Outcome::Refused(error)
    }
}

/// The subjects of the API that do not belong to one stream's leader alone.
const SUBJECTS: &[&str] = &[
    "INFO",
    "STREAM.CREATE.*",
    "STREAM.UPDATE.*",
    "STREAM.NAMES",
    "STREAM.LIST",
    "STREAM.INFO.*",
    "STREAM.DELETE.*",
    "STREAM.PURGE.*",
    "STREAM.SNAPSHOT.*",
    "STREAM.RESTORE.*",
    "STREAM.MSG.>",
    "STREAM.PEER.>",
    "STREAM.LEADER.>",
    "STREAM.CANCEL_MOVE.*",
    "CONSUMER.CREATE.>",
    "CONSUMER.DURABLE.>",
    "CONSUMER.NAMES.*",
    "CONSUMER.LIST.*",
    "CONSUMER.INFO.>",
    "CONSUMER.DELETE.>",
    "CONSUMER.PAUSE.>",
    "CONSUMER.UNPIN.>",
    "CONSUMER.RESET.>",
    "CONSUMER.LEADER.>",
    "CONSUMER.PEER.>",
];

/// Calls that only users of the system account may make.
const SYSTEM_SUBJECTS: &[&str] = &["META.>", "SERVER.>", "ACCOUNT.>"];

/// Listens for the API requests of one account.
pub fn subscribe(env: &Arc<Env>, account: &str, waiting: &Waiting) -> Vec<SubscriptionId> {
    listen(env, account, waiting, SUBJECTS)
}

/// Listens for the calls of the system account, and for those that it is to learn cannot be its own.
pub fn subscribe_system(env: &Arc<Env>, account: &str, waiting: &Waiting) -> Vec<SubscriptionId> {
    listen(env, account, waiting, &[SYSTEM_SUBJECTS, SUBJECTS].concat())
}

fn listen(
    env: &Arc<Env>,
    account: &str,
    waiting: &Waiting,
    subjects: &[&str],
) -> Vec<SubscriptionId> {
    let handler: Arc<dyn Handler> = Arc::new(waiting.clone());
    let subscribe = |subject: &&str| {
        let subject = format!("$JS.API.{subject}");
        env.bus.subscribe(account, &subject, handler.clone())
    };
    subjects.iter().map(subscribe).collect()
}

/// Handles one request, now or when somebody leads.
pub async fn serve(engine: &Engine, job: Job) {
    let Some(mut job) = early::keep(engine, job) else {
        return;
    };
    let Some(request) = ApiRequest::parse(&job.subject) else {
        return;
    };
    job.is_audited = audit::is_wanted(engine, &job.account);
    job.is_tolerated = engine.env().options.tolerates_unknown_fields;
    let is_told =
        job.is_audited || matches!(request.verb, Verb::StreamSnapshot | Verb::StreamRestore);
    if is_told && may_answer(engine, &job, &request) {
        job.client = audit::client(engine, &job).await;
    }
    let outcome = if is_rescue(engine, &job, &request) {
        // Whoever asks this has a cluster that can do nothing else.
        rescue::rescue(engine, &job).await
    } else if engine.is_unavailable() {
        Outcome::Refused(ApiError::CLUSTER_NOT_AVAIL)
    } else if !engine.is_ready() {
        Outcome::Silent
    } else if api::demands_higher_level(&job.headers) {
        refuse_level(engine)
    } else {
        late::mind(engine, &job, &request, dispatch(engine, &job, &request)).await
    };
    if !matches!(outcome, Outcome::Silent) {
        engine.shared.proposed.take(&job.account, &job.reply);
    }
    let mut work = None;
    let mut consumer_lock = None;
    let mut is_refused = false;
    let mut refuse = |error: &ApiError| {
        is_refused = true;
        (Vec::new(), api::refuse(request.verb.response_name(), error))
    };
    let (headers, response) = match outcome {
        Outcome::Silent => return,
        Outcome::Leaderless if early::may_wait(request.verb) => {
            return early::ask_next_leader(engine, job);
        }
        Outcome::Response(response) => (Vec::new(), response),
        Outcome::Consumer {
            headers,
            response,
            lock,
        } => {
            consumer_lock = Some(lock);
            (headers, response)
        }
        Outcome::Begun {
            response,
            work: begun,
        } => {
            work = Some(begun);
            (Vec::new(), response)
        }
        Outcome::Leaderless => refuse(&ApiError::CLUSTER_NOT_AVAIL),
        Outcome::Refused(error) => refuse(&error),
    };
    // Reading a message is no administration: it is neither counted nor told.
    let is_read = request.verb == Verb::StreamMsgGet && !is_refused;
    if !is_read {
        engine.count_request(&job.account, is_refused);
    }
    let message = Outgoing {
        headers: headers.into(),
        ..Outgoing::new(job.reply.clone(), response)
    };
    engine
        .env()
        .bus
        .publish(&job.account, std::slice::from_ref(&message));
    drop(consumer_lock);
    if job.is_audited && !is_read {
        audit::tell(
            engine,
            &job.account,
            &Audit::of(&job),
            &job.client,
            &message.payload,
        );
    }
    if let Some(work) = work {
        engine.spawn(work);
    }
}

/// Whether this server is one that answers requests about the stream, or about all streams.
fn may_answer(engine: &Engine, job: &Job, request: &ApiRequest<'_>) -> bool {
    let asset = engine.asset(&job.account, request.stream);
    let is_alone = !engine.env().is_clustered();
    is_alone || engine.meta().is_leader() || asset.is_some_and(|asset| asset.is_leader())
}

/// One server speaks for all, whoever would answer the request.
fn refuse_level(engine: &Engine) -> Outcome {
    match engine.meta().is_leader() {
        true => Outcome::Refused(ApiError::REQUIRED_API_LEVEL),
        false => Outcome::Silent,
    }
}

fn is_rescue(engine: &Engine, job: &Job, request: &ApiRequest<'_>) -> bool {
    request.verb == Verb::MetaRescue
        && job.account == engine.system_account()
        && engine.env().is_clustered()
}

async fn dispatch(engine: &Engine, job: &Job, request: &ApiRequest<'_>) -> Outcome {
    use Verb::*;
    let of_system = job.account == engine.system_account();
    let is_allowed = match of_system {
        true => request.verb.is_system_only(),
        false => !request.verb.is_system_only() && engine.allowance(&job.account).is_some(),
    };
    if !is_allowed {
        let answers = match of_system {
            true => job.connection != 0,
            false => engine.meta().is_leader() && !engine.is_imported(&job.account, &job.subject),
        };
        return match answers {
            true => ApiError::NOT_ENABLED_FOR_ACCOUNT.into(),
            false => Outcome::Silent,
        };
    }
    if request.verb.needs_cluster() && !engine.env().is_clustered() {
        return ApiError::CLUSTER_REQUIRED.into();
    }
    match request.verb {
        AccountInfo => account::info(engine, job).await,
        StreamCreate => {
            assignment::wait_for_servers(engine).await;
            changes::create(engine, job, request).await
        }
        StreamUpdate => changes::update(engine, job, request).await,
        StreamDelete => changes::delete(engine, job, request),
        StreamRestore => {
            assignment::wait_for_servers(engine).await;
            backups::restore(engine, job, request).await
        }
        StreamNames => streams::names(engine, job),
        StreamList => streams::list(engine, job).await,
        MetaLeaderStepDown => leaders::meta_step_down(engine, job).await,
        ServerRemove => servers::remove(engine, job).await,
        ServerEvacuate => servers::evacuate(engine, job),
        AccountPurge => servers::purge_account(engine, request),
        AccountStreamMove => moves::move_stream(engine, job, request),
        AccountStreamCancelMove => moves::cancel_move(engine, request.rest, request).await,
        StreamCancelMove => moves::cancel_move(engine, &job.account, request).await,
        StreamPeerRemove | StreamPeerEvacuate => moves::remove_peer(engine, job, request),
        verb if verb.is_system_only() => Outcome::Refused(ApiError::BAD_REQUEST),
        _ => match of_stream(engine, job, request) {
            Ok(asset) => dispatch_to_stream(engine, &asset, job, request).await,
            Err(outcome) => outcome,
        },
    }
}

async fn dispatch_to_stream(
    engine: &Engine,
    asset: &Arc<Asset>,
    job: &Job,
    request: &ApiRequest<'_>,
) -> Outcome {
    use Verb::*;
    if let Some(live) = asset.live() {
        match request.verb {
            StreamInfo => live.settle(asset).await,
            // Consumers show acknowledgements before the log has them.
            StreamMsgGet | ConsumerInfo | ConsumerList => live.inbox.settle().await,
            _ => {}
        }
    }
    match request.verb {
        StreamInfo => {
            crate::blocking::run(job.payload.len() > "{}".len() && asset.is_large(), || {
                streams::info(engine, asset, job)
            })
        }
        StreamSnapshot => backups::snapshot(engine, asset, job),
        StreamPurge => streams::purge(asset, job).await,
        StreamMsgGet => messages::get(asset, job).await,
        StreamMsgDelete => messages::delete(asset, job).await,
        StreamLeaderStepDown | ConsumerLeaderStepDown => {
            leaders::step_down(engine, asset, job, request).await
        }
        ConsumerPeerRemove | ConsumerPeerEvacuate => {
            moves::remove_consumer_peer(engine, asset, job, request)
        }
        ConsumerCreate | ConsumerDurableCreate => {
            consumers::create(engine, asset, job, request).await
        }
        ConsumerNames => consumers::names(asset, job),
        ConsumerList => consumers::list(engine, asset, job),
        ConsumerInfo => consumers::info(engine, asset, job, request),
        ConsumerDelete => consumers::delete(asset, job, request).await,
        ConsumerPause => consumers::pause(asset, job, request).await,
        ConsumerReset => consumers::reset(engine, asset, job, request),
        ConsumerUnpin => consumers::unpin(asset, job, request),
        _ => Outcome::Refused(ApiError::stream_general_error("not served by this version")),
    }
}

/// The stream replica that has to answer, if it is on this server.
fn of_stream(engine: &Engine, job: &Job, request: &ApiRequest<'_>) -> Result<Arc<Asset>, Outcome> {
    let shared = &engine.shared;
    if let Some(asset) = engine.asset(&job.account, request.stream) {
        if asset.is_leader() {
            return match asset.failure() {
                Some(reason) => Err(offline::refusal(request.verb, &reason).into()),
                None if asset.read(|machine| machine.is_complete()) => Ok(asset),
                None if request.verb == Verb::StreamInfo => Ok(asset),
                None => Err(ApiError::stream_restore("not all of the backup is here").into()),
            };
        }
        return Err(Outcome::Silent);
    }
    let exists = shared
        .meta
        .read(|meta| meta.stream(&job.account, request.stream).is_some());
    if let Some(reason) = offline::reason(engine, job, request.stream) {
        return Err(offline::refusal(request.verb, &reason).into());
    }
    match exists {
        true => Err(offline::refuse_absent(engine, job, request)),
        false if shared.meta.is_leader() => Err(ApiError::STREAM_NOT_FOUND.into()),
        false => Err(Outcome::Silent),
    }
}
