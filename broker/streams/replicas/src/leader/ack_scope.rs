//! How a stream is named in its ack and flow control subjects.

use jetstream::config::source::short_hash;
use jetstream::consumer::{AckSubject, Issuer};

use crate::level::Feature;
use crate::replica::Replica;

#[derive(Default)]
pub(super) struct AckScope {
    pub(super) account: String,
    /// The tokens that name the stream in the subjects that this server sends.
    pub(super) stream_tokens: String,
    pub(super) stream_id: String,
    domain: String,
    account_hash: String,
}

impl AckScope {
    pub(super) fn of(replica: &Replica) -> AckScope {
        let (account, stream) = replica.key();
        let options = &replica.env.options;
        let created_ns = replica.assignment().created_ns;
        let mut scope = AckScope {
            stream_tokens: stream,
            stream_id: Issuer::stream_id(&options.domain, created_ns),
            domain: options.domain.clone(),
            account_hash: short_hash(account.as_bytes()),
            account,
        };
        if options.has_scoped_acks {
            let before = format!("{}.{}.", scope.domain_token(), scope.account_hash);
            scope.stream_tokens.insert_str(0, &before);
        }
        scope
    }

    fn domain_token(&self) -> &str {
        match self.domain.as_str() {
            "" => "_",
            domain => domain,
        }
    }

    /// Parses an ack subject, unless it begins with one consumer's name and goes on with another's. Permissions match the
    /// beginning.
    pub(super) fn parse<'a>(&self, subject: &'a [u8]) -> Option<AckSubject<'a>> {
        AckSubject::parse(subject).filter(|ack| {
            ack.account.is_empty()
                || ack.account == ack.consumer
                || (ack.domain == self.domain.as_bytes()
                    && ack.account == self.account_hash.as_bytes())
        })
    }

    /// Whether the ack's ID shows that it belongs to another stream of the same name.
    pub(super) fn is_foreign(&self, ack: &AckSubject<'_>) -> bool {
        !ack.id.is_empty() && !ack.id.starts_with(self.stream_id.as_bytes())
    }
}

/// Whether deliveries need their consumer's ID, because other sites can receive their acks, and may carry it, because every
/// possible next leader reads it.
pub(super) fn identifies_acks(replica: &Replica) -> bool {
    let env = &replica.env;
    let has_other_sites = !env.options.domain.is_empty() || env.bus.is_configured_for_leafnodes();
    has_other_sites && env.level.has(Feature::IdentifiedAcks)
}

/// All forms of the stream's ack subjects. Their tokens are matched by position, so that a permission for one stream cannot
/// be used to ack for another.
pub fn ack_subjects(replica: &Replica) -> Vec<String> {
    let scope = AckScope::of(replica);
    let stream = replica.key().1;
    let mut subjects = vec![
        format!("$JS.ACK.{stream}.*.*.*.*.*.*"),
        format!("$JS.ACK.{stream}.*.{stream}.*.*.*.*.*.>"),
    ];
    // The previous subject covers this one if the stream has its domain's name, and no ack may arrive twice.
    let domain = scope.domain_token();
    if domain != stream {
        let hash = &scope.account_hash;
        subjects.push(format!("$JS.ACK.{domain}.{hash}.{stream}.*.*.*.*.*.>"));
    }
    subjects
}
