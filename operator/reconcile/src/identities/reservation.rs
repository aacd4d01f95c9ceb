//! Storage reservations: an account's storage limits grow only into space that no other account's limits claim.
//!
//! Nothing here lowers a limit, so a cluster that is overcommitted keeps serving its accounts.
//! Capacity and limits are read from the brokers, so expanded volumes and accounts without a resource count as they are.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{Quantity, Reason};
use identity::jwt::OperatorLimits;
use tokio::sync::OwnedMutexGuard;

use super::Registry;
use super::capacity::{Capacity, Space};
use super::quota::{self, FILE, MEMORY, Overuse, UNLIMITED};
use crate::broker::RequestError;
use crate::status::Verdict;

/// How long a survey can refuse increases. Many refused Accounts then share one, instead of each looking up all others.
const SURVEY_AGE_MAX_S: i64 = 30;
const JSZ: &str = "$SYS.REQ.SERVER.PING.JSZ";
const MEBIBYTE: u64 = 1 << 20;

impl Space {
    /// What an account with these limits can fill, and the data that it still stores beyond them.
    fn reserved(limits: Option<&OperatorLimits>, overuse: Overuse) -> Space {
        let charge = limits.map(quota::charge).unwrap_or_default();
        // No Account can be unlimited, and a JWT from elsewhere must not reserve everything.
        let [file, memory] = [FILE, MEMORY].map(|at| match charge[at] {
            UNLIMITED => overuse[at],
            limit => limit.max(overuse[at]),
        });
        Space {
            volume: file.saturating_add(memory),
            memory,
        }
    }

    fn of(limits: Option<&OperatorLimits>) -> Space {
        Space::reserved(limits, Overuse::default())
    }
}

/// Whether `to` reserves more of the volumes or of the memory than `from`.
pub(super) fn grows(from: Option<&OperatorLimits>, to: &OperatorLimits) -> bool {
    let from = Space::of(from);
    let to = Space::of(Some(to));
    to.volume > from.volume || to.memory > from.memory
}

/// The space that each account reserved at one time.
#[derive(Default)]
pub(crate) struct Survey {
    taken_s: i64,
    reserved: BTreeMap<String, Space>,
}

impl Survey {
    async fn take(registry: Registry<'_>) -> Result<Survey, RequestError> {
        let mut reserved = BTreeMap::new();
        for key in registry.list().await? {
            let claims = registry.lookup(&key).await?;
            // Another account's corrupt ledger must not block this one.
            let ledger = registry.read_ledger(&key).await.unwrap_or_default();
            let limits = claims.as_ref().map(|claims| &claims.body.limits);
            reserved.insert(key, Space::reserved(limits, ledger.overuse));
        }
        Ok(Survey {
            taken_s: registry.now_s(),
            reserved,
        })
    }

    fn is_recent(&self, now_s: i64) -> bool {
        (self.taken_s..self.taken_s + SURVEY_AGE_MAX_S).contains(&now_s)
    }

    /// The capacity that the accounts other than `key` do not reserve.
    fn free(&self, capacity: Space, key: &str) -> Space {
        let others = self.reserved.iter().filter(|(other, _)| *other != key);
        others.fold(capacity, |free, (_, reserved)| {
            free.combine(*reserved, u64::saturating_sub)
        })
    }
}

/// A request for higher storage limits.
#[derive(Clone, Copy)]
pub(super) struct Increase {
    needed: Space,
    /// What the account reserves already. It keeps that even if the cluster is overcommitted.
    own: Space,
}

impl Increase {
    /// `None` if `limits` reserve no more than those that the account holds.
    pub(super) fn of(
        limits: &OperatorLimits,
        held: Option<&OperatorLimits>,
        overuse: Overuse,
    ) -> Option<Increase> {
        grows(held, limits).then(|| Increase {
            needed: Space::of(Some(limits)),
            own: Space::reserved(held, overuse),
        })
    }

    fn shortage(self, free: Space) -> Option<String> {
        shortage(self.needed, free.combine(self.own, u64::max))
    }
}

/// The space that one account can grow into. Keep it until the account's claims are published.
pub(super) struct Reservation {
    /// The space that the other accounts leave.
    free: Space,
    /// How many brokers did not report their storage.
    missing: usize,
    /// The exclusive right to grow. Without it, `free` comes from an earlier survey and justifies only a refusal.
    turn: Option<OwnedMutexGuard<Survey>>,
}

impl Reservation {
    /// Waits for other accounts that grow. Publish the account's withdrawals first, and hold no other lock.
    pub(super) async fn begin(
        registry: Registry<'_>,
        key: &str,
        increase: Increase,
    ) -> Result<Reservation, RequestError> {
        let Capacity { space, missing } = capacity(registry).await?;
        let mut survey = Arc::clone(&registry.ledgers.storage).lock_owned().await;
        let free = survey.free(space, key);
        if survey.is_recent(registry.now_s()) && increase.shortage(free).is_some() {
            return Ok(Reservation {
                free,
                missing,
                turn: None,
            });
        }
        let fresh = Survey::take(registry).await?;
        let free = fresh.free(space, key);
        *survey = match increase.shortage(free) {
            Some(_) => fresh,
            // The grant outdates it.
            None => Survey::default(),
        };
        Ok(Reservation {
            free,
            missing,
            turn: Some(survey),
        })
    }
}

/// Replaces an increase that `reservation` does not cover with the JetStream limits that the account holds, and returns why.
///
/// The account gets no part of its request, because one mistyped limit would then take all that is left.
pub(super) fn withhold(
    reservation: Option<&Result<Reservation, RequestError>>,
    limits: &mut OperatorLimits,
    held: Option<&OperatorLimits>,
    overuse: Overuse,
) -> Option<Verdict> {
    let increase = Increase::of(limits, held, overuse)?;
    let outcome = match Space::of(held).volume {
        0 => "the account has no JetStream",
        _ => "the account keeps at most its previous JetStream limits",
    };
    let retry = |message: String| Verdict::retrying(Reason::StorageNotReserved, &message);
    let unreserved = || retry(format!("{outcome} until its storage has been reserved"));
    let verdict = match reservation {
        Some(Ok(reservation)) => match increase.shortage(reservation.free) {
            Some(why) if reservation.missing > 0 => retry(format!(
                "{} of the brokers did not report their storage. Without them, {why}. Until then {outcome}",
                reservation.missing
            )),
            Some(why) => Verdict::stalled(
                Reason::StorageNotReserved,
                &format!("{why}. Until then {outcome}"),
            ),
            None if reservation.turn.is_some() => return None,
            None => unreserved(),
        },
        Some(Err(error)) => retry(format!(
            "{outcome} until the brokers report their free storage: {error}"
        )),
        None => unreserved(),
    };
    limits.jetstream = held.map(|it| it.jetstream.clone()).unwrap_or_default();
    limits.tiered_limits = held.map(|it| it.tiered_limits.clone()).unwrap_or_default();
    Some(verdict)
}

/// Explains what does not fit, if anything.
fn shortage(needed: Space, available: Space) -> Option<String> {
    let (limits, needed, available, fields) = if needed.memory > available.memory {
        let fields = "memory limit (jetstream.memoryStore, if set)";
        ("memoryStore needs", needed.memory, available.memory, fields)
    } else if needed.volume > available.volume {
        let limits = match needed.memory {
            0 => "fileStore needs",
            _ => "fileStore and memoryStore need",
        };
        let fields = "storage.size (jetstream.fileStore, if set)";
        (limits, needed.volume, available.volume, fields)
    } else {
        return None;
    };
    let needed = Quantity::from_bytes(needed);
    let available = Quantity::from_bytes(available / MEBIBYTE * MEBIBYTE);
    Some(format!(
        "{limits} {needed} with all replicas, but only {available} is free for this Account; lower its limits or \
         another Account's, or raise the Cluster's {fields}"
    ))
}

async fn capacity(registry: Registry<'_>) -> Result<Capacity, RequestError> {
    let system = registry.roots.system_caller();
    let responses = registry.broker.gather(&system, JSZ, Vec::new()).await?;
    let brokers = registry.resources.brokers().unwrap_or_default();
    Capacity::of(&responses, &brokers).ok_or_else(|| RequestError::NoAnswer {
        subject: JSZ.to_owned(),
    })
}
