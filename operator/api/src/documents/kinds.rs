//! Tells Weir's kinds from those of other API groups, and both from typos.

use super::Complaint;
use super::suggest::{did_you_mean, is_close};
use crate::{API_VERSION, GROUP, Kind, bridge};

pub(super) const CLUSTER: &str = "Cluster";
const NACK_GROUP: &str = "jetstream.nats.io";
const KUSTOMIZE_GROUP: &str = "kustomize.config.k8s.io";

const FOREIGN: &str = "not a Weir kind";
const NACK: &str = "Weir does not read NACK resources; `weir convert` translates them, and `weir export` reads them \
                    from your servers";
const BACKUPS: &str = "only Kubernetes runs it; use `weir backup` and `weir restore` here";
const KUSTOMIZE: &str = "to apply it, run `kubectl kustomize DIR | weir up -`";

pub(super) enum Class {
    Resource(Kind),
    Cluster,
    Bridge,
    /// Of the core API, which Bridges read.
    Secret,
    /// `List`, or the list of one of Weir's kinds.
    List,
    /// Belongs to another API group; with the reason why it is skipped.
    Foreign(&'static str),
}

pub(super) fn classify(version: Option<&str>, kind: Option<&str>) -> Result<Class, Complaint> {
    let names = || {
        Kind::ALL
            .into_iter()
            .map(Kind::as_str)
            .chain([bridge::KIND, CLUSTER])
    };
    let listed = || names().collect::<Vec<_>>().join(", ");
    let (version, kind) = match (version, kind) {
        (_, Some("List")) => return Ok(Class::List),
        (Some("v1"), Some("Secret")) => return Ok(Class::Secret),
        (None, Some("Kustomization")) => return Ok(Class::Foreign(KUSTOMIZE)),
        (Some(version), Some(kind)) => (version, kind),
        (None, Some(_)) => {
            let message = format!("is required; for Weir's kinds, use {API_VERSION}");
            return Err(Complaint::new("apiVersion", message));
        }
        (Some(_), None) => {
            let message = format!(
                "is required; use one of {}, or leave this file out if it is not a manifest",
                listed()
            );
            return Err(Complaint::new("kind", message));
        }
        (None, None) => {
            let message = "apiVersion and kind are required; add them, or leave this file out if it is not a manifest";
            return Err(Complaint::new("", message));
        }
    };
    let item = kind.strip_suffix("List").unwrap_or(kind);
    if crate::is_served(version) {
        return match Kind::ALL.into_iter().find(|known| known.as_str() == kind) {
            Some(kind) => Ok(Class::Resource(kind)),
            None if kind == CLUSTER => Ok(Class::Cluster),
            None if kind == bridge::KIND => Ok(Class::Bridge),
            None if ["Backup", "ScheduledBackup", "Restore"].contains(&kind) => {
                Ok(Class::Foreign(BACKUPS))
            }
            None if names().any(|name| name == item) => Ok(Class::List),
            None => {
                let hint = did_you_mean(kind, names());
                let message = format!("unknown kind {kind:?}{hint} (kinds: {})", listed());
                Err(Complaint::new("kind", message))
            }
        };
    }
    let group = version.split('/').next().unwrap_or_default().to_lowercase();
    // Other projects have a Cluster or a User too, but the group of a CRD always has a dot.
    let cannot_be_another_crd = !group.contains('.')
        || !version.contains('/')
        || group.split('.').any(|label| label == "weir");
    let has_weir_kind = names().any(|name| name.eq_ignore_ascii_case(item));
    let is_similar = names().any(|name| is_close(item, name)) && is_close(&group, GROUP);
    if group == GROUP || is_similar || has_weir_kind && cannot_be_another_crd {
        let message = format!("{version:?} is not supported; use {API_VERSION}");
        return Err(Complaint::new("apiVersion", message));
    }
    Ok(Class::Foreign(match group.as_str() {
        NACK_GROUP => NACK,
        KUSTOMIZE_GROUP => KUSTOMIZE,
        _ => FOREIGN,
    }))
}
