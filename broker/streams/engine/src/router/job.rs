//! One request of the API.

use std::time::Duration;

use bytes::Bytes;
use jetstream::ApiError;
use jetstream::api::stream::ConfigRequest;
use jetstream::codec::{Reader, Writer};
use jetstream::json::{self, Unknown};
use replicas::bus::Incoming;
use replicas::executions::RequestId;
use replicas::meta::{Audit, ReplyTo};
use replicas::peer::{ForwardedRequest, RequestKey};
use serde::de::DeserializeOwned;
use serde_json::Value;
use smart_default::SmartDefault;
use tokio::time::Instant;

/// A request waiting for a worker.
#[derive(Debug, Clone, Default)]
pub(crate) struct Job {
    pub account: String,
    pub subject: String,
    pub reply: String,
    pub headers: Bytes,
    pub payload: Bytes,
    /// The ID of the local client connection that sent the request; 0 if it came from elsewhere.
    pub connection: u64,
    /// The requester, as the server describes clients; null until that is needed.
    pub client: Value,
    /// The API advisory has a subscriber.
    pub is_audited: bool,
    /// The request belongs in the audit trail.
    pub is_recorded: bool,
    /// Unknown fields are ignored.
    pub is_tolerated: bool,
    pub routing: Routing,
}

/// The routing state of one copy of a request.
#[derive(Debug, Clone, Copy, SmartDefault)]
pub(crate) struct Routing {
    #[default(Instant::now())]
    pub arrived: Instant,
    /// The deadline for finding a leader, once the request was parked or forwarded.
    pub(super) waits_until: Option<Instant>,
    /// The request was queued for so long that a leader may have executed it and failed meanwhile.
    pub(super) is_delayed: bool,
    /// The client has sent the same request with the same reply subject before, so copies cannot be distinguished.
    pub(super) is_repeat: bool,
    /// The relaying cluster has already set `is_repeat`. This server must not derive it again, because a second copy
    /// may come from that cluster's next meta leader instead of the client.
    pub(super) is_repeat_known: bool,
    /// This copy is the one that this server executes.
    pub(super) is_claimed: bool,
    /// How often the request was relayed from one cluster to another.
    pub hops: u8,
    /// The checksum of the name of the client's cluster, if that cluster relayed the request.
    pub origin: Option<u64>,
}

impl Job {
    /// `None` for a request that has no reply subject and so cannot be answered, or whose subjects are not text.
    pub(super) fn of(request: &Incoming<'_>) -> Option<Job> {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
        Some(Job {
            reply: text(request.reply?)?,
            subject: text(request.subject)?,
            account: request.account.to_owned(),
            headers: Bytes::copy_from_slice(request.headers),
            payload: Bytes::copy_from_slice(request.payload),
            connection: request.connection,
            ..Job::default()
        })
    }

    /// The deadline for finding a leader, which the first call sets.
    pub(super) fn deadline(&mut self, limit: Duration) -> Instant {
        let until = &mut self.routing.waits_until;
        *until.get_or_insert(Instant::now() + limit)
    }

    pub(crate) fn key(&self) -> RequestKey {
        RequestKey {
            account: self.account.clone(),
            subject: self.subject.clone(),
        }
    }

    /// The request's fingerprint. It is unique because clients use a new reply subject for each request.
    pub(crate) fn id(&self) -> RequestId {
        RequestId::of(&[
            self.account.as_bytes(),
            self.subject.as_ref(),
            self.reply.as_bytes(),
            &self.payload,
        ])
    }

    pub(crate) fn audit(&self) -> Audit {
        Audit {
            subject: self.subject.clone(),
            // Only the advisory needs the request body. It is left out otherwise, because it would double the size of
            // the meta log entry.
            request: match self.is_audited {
                true => String::from_utf8_lossy(&self.payload).into_owned(),
                false => String::new(),
            },
        }
    }

    /// The request for another cluster, which answers its client directly.
    pub(crate) fn encode_relayed(&self, origin: u64) -> Bytes {
        let mut out = Writer::default();
        out.u8(self.routing.hops + 1);
        out.str(&self.account);
        out.str(&self.subject);
        out.str(&self.reply);
        out.bytes(&self.headers);
        out.bytes(&self.payload);
        out.u8(self.routing.is_repeat.into());
        out.u64(origin);
        out.finish()
    }

    pub(crate) fn decode_relayed(encoded: Bytes) -> Option<Job> {
        let (limit, mut input) = (encoded.len(), Reader::new(encoded));
        let mut job = Job {
            routing: Routing {
                hops: input.u8("hops").ok()?,
                ..Routing::default()
            },
            account: input.string(limit, "account").ok()?,
            subject: input.string(limit, "subject").ok()?,
            reply: input.string(limit, "reply").ok()?,
            headers: input.bytes(limit, "headers").ok()?,
            payload: input.bytes(limit, "payload").ok()?,
            ..Job::default()
        };
        job.routing.is_repeat = input.u8("repeat").ok()? != 0;
        job.routing.is_repeat_known = true;
        job.routing.origin = Some(input.u64("origin").ok()?);
        Some(job)
    }

    /// The request's size in memory.
    pub(crate) fn size(&self) -> usize {
        size_of::<Job>()
            + self.subject.len()
            + self.reply.len()
            + self.headers.len()
            + self.payload.len()
    }

    pub(crate) fn reply_to(&self) -> ReplyTo {
        ReplyTo {
            account: self.account.clone(),
            subject: self.reply.clone(),
            request: Some(self.id()),
            client: self.client.clone(),
            audit: (self.is_audited || self.is_recorded).then(|| Box::new(self.audit())),
        }
    }

    /// Parses the request's body with a function that refuses unknown fields.
    pub(crate) fn read<T: DeserializeOwned>(
        &self,
        parse: impl Fn(&[u8]) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        self.read_or(parse, json::parse_tolerantly)
    }

    /// Parses an optional body. A body that is not meant to be JSON counts as empty.
    pub(crate) fn read_if_any<T: DeserializeOwned + Default>(&self) -> Result<T, ApiError> {
        match json::is_structured(&self.payload) {
            true => self.read(json::parse),
            false => Ok(T::default()),
        }
    }

    /// Parses a request whose body is a stream's configuration.
    pub(crate) fn read_config(&self) -> Result<ConfigRequest, ApiError> {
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

    pub(crate) fn to_forwarded(&self, timeout: Duration) -> ForwardedRequest {
        let request = Incoming {
            account: &self.account,
            subject: self.subject.as_bytes(),
            reply: Some(self.reply.as_bytes()),
            headers: &self.headers,
            payload: &self.payload,
            connection: 0,
            trace: None,
        };
        ForwardedRequest {
            account: self.account.clone(),
            request: request.to_forwarded(),
            patience: timeout,
            hops: self.routing.hops,
        }
    }

    pub(crate) fn from_forwarded(forwarded: &ForwardedRequest) -> Option<Job> {
        let request = Incoming::from_forwarded(&forwarded.request, &forwarded.account);
        let mut job = Job::of(&request)?;
        job.routing.waits_until = Some(Instant::now() + forwarded.patience);
        job.routing.hops = forwarded.hops;
        Some(job)
    }
}
