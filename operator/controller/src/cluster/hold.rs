//! Decides how much of a valid spec is applied now, and what stays as it was last applied. Pure.
//!
//! | The spec | Pod templates | Configuration |
//! |---|---|---|
//! | Needs no restart, or restarts are allowed | New | New |
//! | Changes the pods outside a window | As applied | New, if brokers can reload it |
//! | Cannot be reloaded outside a window, or is refused | As applied | As applied, with current credentials |
//!
//! For an upgrade of the operator, `upgrade` can lift the windows, or demand an approval first.

use std::borrow::Cow;
use std::collections::BTreeSet;

use api::cluster::{Cluster, UpdateStrategy};
use k8s_openapi::jiff::Timestamp;

use super::config_files::{self, Files};
use super::dereference::Found;
use super::last_applied::{self, LastApplied, Templates};
use super::refusal::Refusal;
use super::upgrade::{Operator, Timing};
use super::validate::ValidCluster;
use super::{correction, maintenance};

/// What a reconciliation keeps from earlier ones.
#[derive(Clone, Debug, Default)]
pub struct Hold {
    pub files: Files,
    /// The pod templates that stay as they are.
    pub templates: Templates,
    /// What is stored as the last applied spec.
    pub record: Option<LastApplied>,
    /// The pools whose new pod template waits.
    pub pools: BTreeSet<String>,
    /// The brokers' new configuration waits, so the spec is the last applied one.
    pub is_config_postponed: bool,
    /// The new templates wait for a user to delete a pod. Until then all brokers run the spec of `record`.
    pub is_staged: bool,
    /// The upgrade of the operator waits for an approval. The message says how to give it.
    pub awaited_approval: Option<String>,
    /// The feature level stays, for `update.keepRollback`.
    pub pins_level: bool,
    /// Why the newest spec cannot be applied.
    pub refusal: Option<Refusal>,
}

impl Hold {
    /// Whether a server gets a change of its configuration only with a restart.
    pub fn keeps_config(&self, server: &str) -> bool {
        let kept = self.files.kept(server, self.files.slot_of(server));
        self.is_config_postponed || kept.is_some()
    }

    /// Whether a change to a pool's brokers waits for a maintenance window or an approval.
    pub fn postpones(&self, pool: &str) -> bool {
        self.is_config_postponed || self.pools.contains(pool)
    }

    /// Whether the spec is the last applied one, and not the newest.
    pub fn is_earlier_spec(&self) -> bool {
        self.is_config_postponed || self.refusal.is_some()
    }
}

impl ValidCluster {
    /// The cluster with the listeners that its brokers have, from which Services and endpoints follow.
    pub fn served(&self) -> Cow<'_, ValidCluster> {
        let Some(last) = self.hold.record.as_ref().filter(|_| self.hold.is_staged) else {
            return Cow::Borrowed(self);
        };
        let mut served = self.clone();
        served.spec.network_policy = last_applied::network_policy(&last.spec, &self.spec);
        served.spec.listeners.clone_from(&last.spec.listeners);
        served.spec.gateway.clone_from(&last.spec.gateway);
        Cow::Owned(served)
    }
}

/// Decides the hold of the newest spec. If its configuration must wait, returns the last applied spec, to be run instead.
pub fn decide(
    cluster: &Cluster,
    found: &Found,
    valid: &mut ValidCluster,
    operator: Operator<'_>,
    now: Timestamp,
) -> Option<LastApplied> {
    let stored = LastApplied::read(found.config.as_ref());
    valid.hold.files = Files::choose(valid, found, stored.as_ref());
    let mut newest = LastApplied::of(valid, cluster.metadata.generation.unwrap_or_default());
    let mut last = stored.unwrap_or_else(|| newest.adopt(&valid.name, found));
    let mut pools: BTreeSet<String> = newest.templates.keys().cloned().collect();
    pools.retain(|pool| {
        last.templates
            .get(pool)
            .is_some_and(|it| *it != newest.templates[pool])
    });
    let slot = valid.hold.files.slot;
    let is_reloadable = slot == last.slot();
    let is_manual = valid.spec.update.strategy == UpdateStrategy::Manual;
    let timing = match pools.is_empty() {
        true => Timing::Usual,
        false => operator.timing(cluster, valid, &last),
    };
    newest.followed = last.followed.next(&timing, &pools, found);
    if let Timing::Unapproved(message) = timing {
        valid.hold.awaited_approval = Some(message);
        return postpone(valid, last, pools, is_reloadable);
    }
    if pools.is_empty() || is_stopped(valid, found) {
        valid.hold.record = Some(newest);
    } else if is_manual && !is_reloadable && !config_files::is_read(found, slot) {
        last.spec = last.while_postponed(&valid.spec);
        valid.hold.record = Some(last);
        valid.hold.is_staged = true;
    } else if is_manual
        || timing == Timing::Urgent
        || maintenance::is_open(&valid.windows, now)
        || correction::is_needed(cluster, found, &last.templates, &newest.templates)
    {
        valid.hold.record = Some(newest);
    } else {
        return postpone(valid, last, pools, is_reloadable);
    }
    None
}

/// Keeps the pods of `pools` as they were applied. Returns `last` if the configuration must wait too.
fn postpone(
    valid: &mut ValidCluster,
    last: LastApplied,
    pools: BTreeSet<String>,
    is_reloadable: bool,
) -> Option<LastApplied> {
    if !is_reloadable {
        return Some(last);
    }
    keep_pods(valid, &last);
    valid.hold.pools = pools;
    None
}

/// Sets the hold of a cluster that was built from the last applied spec. Without a refusal, the newest spec is postponed.
pub fn keep(valid: &mut ValidCluster, found: &Found, last: &LastApplied, refusal: Option<Refusal>) {
    valid.image.clone_from(&last.image);
    valid.hold.files = Files::applied(valid, found, last);
    keep_pods(valid, last);
    if refusal.is_some() {
        valid.hold.record = Some(last.clone());
    }
    valid.hold.is_config_postponed = refusal.is_none();
    valid.hold.refusal = refusal;
}

fn keep_pods(valid: &mut ValidCluster, last: &LastApplied) {
    valid.image.clone_from(&last.image);
    // It also describes the pods' ServiceAccount.
    valid.spec.pod_template.clone_from(&last.spec.pod_template);
    valid.hold.templates.clone_from(&last.templates);
    let mut record = LastApplied::of(valid, last.generation);
    record.followed.clone_from(&last.followed);
    valid.hold.record = Some(record);
}

/// Whether the brokers are hibernated, or wake up from that. No restart could then disturb a client.
fn is_stopped(valid: &ValidCluster, found: &Found) -> bool {
    let mut sizes = found
        .stateful_sets
        .values()
        .map(|it| it.spec.as_ref()?.replicas);
    valid.spec.hibernated
        || found.pods.is_empty() && !found.stateful_sets.is_empty() && sizes.all(|it| it == Some(0))
}
