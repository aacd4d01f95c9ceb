//! Decides when brokers follow an upgraded operator. Pure.
//!
//! Pod templates that differ from the applied ones are an upgrade if another version of the operator rendered those, or if the
//! Cluster takes the default image and that has changed. An operator cannot render the templates of another version, so a user's
//! change to the pods cannot be separated from an upgrade, and shares its timing.

use std::collections::BTreeSet;

use api::cluster::{Cluster, FollowOperator};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};

use super::dereference::Found;
use super::fleet::Server;
use super::last_applied::LastApplied;
use super::validate::ValidCluster;
use super::{approval, maintenance};
use crate::difference::hash;
use crate::names;

#[cfg(test)]
mod tests;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The settings of the running operator.
#[derive(Clone, Copy, Debug)]
pub struct Operator<'a> {
    pub broker_image: &'a str,
    /// The default of `update.followOperator`.
    pub follow: FollowOperator,
}

/// The operator that a Cluster last followed. It is stored with the last applied spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Followed {
    /// The version that rendered the pod templates. `None` if they were adopted from the StatefulSets.
    version: Option<String>,
    /// The UIDs of the pods that are replaced without waiting for a window. They expire with the pods.
    urgent_pods: BTreeSet<String>,
}

/// When changed pod templates may be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Timing {
    /// Like any change that needs a restart.
    Usual,
    /// Even outside the maintenance windows.
    Urgent,
    /// Not yet. The message says how to approve the upgrade.
    Unapproved(String),
}

impl Operator<'_> {
    /// The timing of the templates of `valid`, which differ from those of `last`.
    pub fn timing(&self, cluster: &Cluster, valid: &ValidCluster, last: &LastApplied) -> Timing {
        let is_other_version = last.followed.version.as_deref() != Some(VERSION);
        let is_other_default = valid.spec.image.is_none() && valid.image != last.image;
        if !is_other_version && !is_other_default {
            return Timing::Usual;
        }
        let name = self.approval(is_other_version);
        match valid.spec.update.follow_operator.unwrap_or(self.follow) {
            FollowOperator::Immediately => Timing::Urgent,
            FollowOperator::OnApproval if !approval::is_approved(cluster, &name) => {
                Timing::Unapproved(format!(
                    "the upgrade to the pods of operator {VERSION}, with the image {}, waits for approval, and so does any change \
                     of the spec that needs a restart; to approve it, run `{}`",
                    valid.image,
                    approval::command(cluster, &name)
                ))
            }
            FollowOperator::InWindow | FollowOperator::OnApproval => Timing::Usual,
        }
    }

    /// The name that approves the upgrade. The version alone approves only the step to this operator with its own image.
    fn approval(&self, is_other_version: bool) -> String {
        match self.broker_image.rsplit_once(':') {
            Some((_, VERSION)) if is_other_version => format!("upgrade-{VERSION}"),
            _ => format!("upgrade-{VERSION}-{}", hash(&self.broker_image)),
        }
    }
}

impl Followed {
    /// The state once this operator's templates are applied. `pools` are those whose template changes.
    pub fn next(&self, timing: &Timing, pools: &BTreeSet<String>, found: &Found) -> Followed {
        let replaced = found.pods.values().filter(|pod| {
            let pool = pod.labels().get(names::POOL_LABEL);
            pool.is_some_and(|pool| pools.contains(pool))
        });
        let urgent_pods = match timing {
            Timing::Urgent => replaced
                .filter_map(|pod| pod.metadata.uid.clone())
                .collect(),
            Timing::Usual | Timing::Unapproved(_) => self.urgent_pods.clone(),
        };
        Followed {
            version: Some(VERSION.to_owned()),
            urgent_pods,
        }
    }
}

/// Whether it is time for the restart of a running broker that needs one.
pub fn may_restart(valid: &ValidCluster, server: &Server, now: Timestamp) -> bool {
    let hold = &valid.hold;
    let mut versions = hold.record.iter().map(|it| it.followed.version.as_deref());
    let is_behind = hold.refusal.is_some() && versions.any(|it| it != Some(VERSION));
    // It has refused a configuration of this operator, and its image might not start with that.
    if (hold.awaited_approval.is_some() || is_behind) && !server.outdated {
        return false;
    }
    let both = valid.hold.record.as_ref().zip(server.uid.as_ref());
    let is_urgent = both.is_some_and(|(record, uid)| record.followed.urgent_pods.contains(uid));
    is_urgent || maintenance::is_open(&valid.windows, now)
}
