//! Looks up the streams, consumers and buckets that a User's grants name.
//!
//! The brokers decide, because a resource may be invalid, or claim subjects that another stream has. While they give no
//! response, the [`Targets`] in the ledger stay in effect.

use api::user::{BucketGrant, ConsumerGrant, Grants, StreamGrant};
use api::{Reason, Resource, ResourceId, User};
use client::StreamInfo;
use futures::future::{join_all, join3};

use super::{Registry, accounts};
use crate::broker::{Caller, RequestError};
use crate::dereference::{AccountPlace, Place, dereference, inherit};
use crate::grants::{Targets, bucket_stream, consumer_path, is_grantable, is_within, requested};
use crate::observe::{Freshness, Info, Listings, Observer};
use crate::set::{Lookup, Selection};
use crate::status::Verdict;
use crate::validate::{Address, address_of, check_size, user_limits};

/// How many problems a User's status names.
const MAX_REPORTED: usize = 8;

/// The result of looking up a User's grants.
pub(super) struct Resolution {
    /// The new targets, if they differ from those in the ledger.
    pub(super) changed: Option<Targets>,
    /// Why some grants are not in effect.
    pub(super) problem: Option<Verdict>,
}

/// Why one grant is not in effect, or only in part.
enum Problem {
    Unresolved(String),
    Request(RequestError),
}

/// What one grant resolves to. It can have both a target and a problem.
type Resolved<T> = (Option<T>, Option<Problem>);

struct Resolver<'a> {
    observer: Observer<'a>,
    resources: &'a dyn Lookup,
    account: &'a ResourceId,
    remembered: &'a Targets,
}

/// Resolves a User's grants. It takes no lock, so that slow brokers delay no other User's revocation.
pub(super) async fn resolve(
    registry: Registry<'_>,
    listings: &Listings,
    (id, user): (&ResourceId, &User),
    account: &AccountPlace,
) -> Resolution {
    let resolved = try_resolve(registry, listings, (id, user), account).await;
    resolved.unwrap_or_else(|verdict| Resolution {
        changed: None,
        problem: Some(verdict),
    })
}

async fn try_resolve(
    registry: Registry<'_>,
    listings: &Listings,
    (id, user): (&ResourceId, &User),
    account: &AccountPlace,
) -> Result<Resolution, Verdict> {
    let key = accounts::key(registry, account).await;
    let Some(key) = key.map_err(|error| Verdict::of_keys(&error))? else {
        let message = format!("{} has no key yet", account.id);
        return Err(Verdict::retrying(Reason::AccountNotReady, &message));
    };
    let ledger = registry.read_ledger(&key.public_key()).await;
    let ledger = ledger.map_err(|error| Verdict::of_keys(&error))?;
    let remembered = ledger.targets(id);
    let caller = Caller::Account(Box::new(key));
    let resolver = Resolver {
        observer: Observer {
            broker: registry.broker,
            caller: &caller,
            domain: None,
            listings,
            now: registry.environment.now(),
        },
        resources: registry.resources,
        account: &account.id,
        remembered: &remembered,
    };
    let grants = user.spec.grants.clone().unwrap_or_default();
    let (mut targets, mut problem) = resolver.all(&grants).await;
    let excess = match check_size(&user_limits(user, &targets)) {
        Err(error) => Some(Verdict::stalled(Reason::Invalid, &error)),
        Ok(()) if ledger.is_full() && targets.bytes() > remembered.bytes() => {
            let message = format!(
                "the credentials ledger of {} is full; delete Users or use another Account",
                account.id
            );
            Some(Verdict::stalled(Reason::TooManyUsers, &message))
        }
        Ok(()) => None,
    };
    if excess.is_some() {
        // The User gains nothing, but still loses what its streams have lost.
        let latest = std::mem::replace(&mut targets, remembered.clone());
        targets.retain_confirmed(&latest);
        problem = excess;
    }
    Ok(Resolution {
        changed: (targets != remembered).then_some(targets),
        problem,
    })
}

impl Resolver<'_> {
    async fn all(&self, grants: &Grants) -> (Targets, Option<Verdict>) {
        let streams = join_all(grants.streams.iter().map(|grant| self.stream(grant)));
        let consumers = join_all(grants.consumers.iter().map(|grant| self.consumer(grant)));
        let buckets = join_all(grants.buckets.iter().map(|grant| self.bucket(grant)));
        let (streams, consumers, buckets) = join3(streams, consumers, buckets).await;
        let mut targets = Targets::default();
        let mut problems = Vec::new();
        for (grant, (subjects, problem)) in grants.streams.iter().zip(streams) {
            if let Some(subjects) = subjects.filter(|it| !it.is_empty()) {
                targets.streams.insert(grant.name.clone(), subjects);
            }
            problems.extend(problem);
        }
        for (grant, (subject, problem)) in grants.consumers.iter().zip(consumers) {
            if let Some(subject) = subject {
                targets.consumers.insert(consumer_path(grant), subject);
            }
            problems.extend(problem);
        }
        problems.extend(buckets.into_iter().flatten());
        (targets, verdict(problems))
    }

    async fn stream(&self, grant: &StreamGrant) -> Resolved<Vec<String>> {
        let address = Address::Stream(grant.name.clone());
        let remembered = self.remembered.streams.get(&grant.name);
        match self.observer.info(&address, Freshness::Now).await {
            Ok(Some(Info::Stream(info))) => {
                let captured = &info.config.subjects;
                let problem = shortfall(grant, captured).map(Problem::Unresolved);
                (Some(used(grant, captured)), problem)
            }
            Ok(_) => {
                // A stream that is still declared may be about to be restored or replaced, which must not revoke its publishers.
                let selection = Selection::StreamsNamed(&grant.name);
                let is_declared = !self.declarations(selection, &address).is_empty();
                let kept = match remembered {
                    Some(subjects) if is_declared => Some(self.untaken(subjects).await),
                    _ => None,
                };
                (kept, Some(missing(&address)))
            }
            Err(error) => {
                let suffices = remembered.is_some_and(|it| shortfall(grant, it).is_none());
                let problem = (!suffices).then_some(Problem::Request(error));
                (remembered.cloned(), problem)
            }
        }
    }

    /// Those of a missing stream's subjects that no other stream is known to capture.
    async fn untaken(&self, subjects: &[String]) -> Vec<String> {
        let streams = self.observer.list::<StreamInfo>("STREAM.LIST", "streams");
        let streams = streams.await.unwrap_or_default();
        let is_free = |own: &&String| {
            let mut taken = streams.iter().flat_map(|stream| stream.subjects());
            !taken.any(|other| subject::overlaps(own.as_bytes(), other.as_bytes()))
        };
        subjects.iter().filter(is_free).cloned().collect()
    }

    async fn consumer(&self, grant: &ConsumerGrant) -> Resolved<String> {
        let address = Address::Consumer {
            stream: grant.stream.clone(),
            name: grant.name.clone(),
        };
        let remembered = self.remembered.consumers.get(&consumer_path(grant));
        match self.observer.info(&address, Freshness::Now).await {
            Ok(Some(Info::Consumer(info))) => {
                let subject = &info.config.deliver_subject;
                // Every User with grants may subscribe to an ordinary inbox that it can name.
                if subject.is_empty() || subject.starts_with("_INBOX.") {
                    return (Some(String::new()), None);
                }
                if is_grantable(subject) {
                    return (Some(subject.clone()), None);
                }
                let message = format!(
                    "{address} delivers to the reserved subject {subject}; give it another"
                );
                (None, Some(Problem::Unresolved(message)))
            }
            Ok(_) => {
                let selection = Selection::ConsumersNamed(&grant.name);
                let declarations = self.declarations(selection, &address);
                let mut declared = declarations.iter().filter_map(|resource| match resource {
                    Resource::Consumer(it) => Some(&it.spec.push.as_ref()?.subject),
                    _ => None,
                });
                let kept = declared.find(|subject| Some(*subject) == remembered);
                (kept.cloned(), Some(missing(&address)))
            }
            Err(error) => {
                let problem = remembered.is_none().then_some(Problem::Request(error));
                (remembered.cloned(), problem)
            }
        }
    }

    /// A bucket's subjects follow from its name, so this only reports one that is certainly missing.
    async fn bucket(&self, grant: &BucketGrant) -> Option<Problem> {
        let address = Address::Stream(bucket_stream(grant));
        let info = self.observer.info(&address, Freshness::Listed).await;
        matches!(info, Ok(None)).then(|| missing(&format!("bucket {}", grant.name)))
    }

    /// The live resources that describe an asset of the account.
    fn declarations(&self, selection: Selection<'_>, address: &Address) -> Vec<Resource> {
        let mut found = self.resources.select(selection);
        found.retain(|resource| {
            let inherited = inherit(self.resources, resource);
            let resource = inherited.as_ref().unwrap_or(resource);
            !resource.is_deleted()
                && dereference(self.resources, resource).is_ok_and(|to| {
                    matches!(&to.place, Place::Account(it) if it.id == *self.account)
                        && address_of(resource, to.stream).is_some_and(|it| it.0 == *address)
                })
        });
        found
    }
}

/// Those of a stream's subjects that a grant uses.
fn used(grant: &StreamGrant, captured: &[String]) -> Vec<String> {
    let is_used = |own: &&String| match &grant.subjects {
        None => is_grantable(own),
        Some(listed) => {
            let own = std::slice::from_ref(*own);
            listed.iter().any(|subject| is_within(subject, own))
        }
    };
    let mut subjects: Vec<String> = captured.iter().filter(is_used).cloned().collect();
    subjects.sort();
    subjects
}

/// Why a grant does not get all that it requests of a stream that captures these subjects.
fn shortfall(grant: &StreamGrant, captured: &[String]) -> Option<String> {
    let name = &grant.name;
    if captured.is_empty() {
        return Some(format!("stream {name} has no subjects to publish to"));
    }
    requested(grant, captured).iter().find_map(|subject| {
        if !is_within(subject, captured) {
            return Some(format!(
                "{subject} does not lie within a subject of stream {name}"
            ));
        }
        (!is_grantable(subject)).then(|| {
            format!(
                "the subject {subject} of stream {name} matches reserved subjects; list narrower subjects in the grant"
            )
        })
    })
}

fn missing(what: &impl std::fmt::Display) -> Problem {
    Problem::Unresolved(format!("{what} does not exist on the brokers"))
}

/// A failed request comes first, because it decides whether to retry.
fn verdict(problems: Vec<Problem>) -> Option<Verdict> {
    let mut messages = Vec::new();
    for problem in problems {
        match problem {
            Problem::Request(error) => return Some(Verdict::of_request(&error)),
            Problem::Unresolved(message) => messages.push(message),
        }
    }
    if messages.len() > MAX_REPORTED {
        let omitted = messages.split_off(MAX_REPORTED).len();
        messages.push(format!("and {omitted} more"));
    }
    let message = format!("grants: {}", messages.join("; "));
    (!messages.is_empty()).then(|| Verdict::waiting(Reason::GrantNotResolved, &message))
}
