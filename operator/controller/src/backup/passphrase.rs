//! Finds the passphrase for a Restore that names none. It never comes from another namespace.

use api::backup::{JobSettings, Phase, Repository, RestoreSpec, RunStatus};
use api::{Backup, Restore, ScheduledBackup, SecretKeyRef};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;

use super::run::beside;
use super::target::list;
use crate::context::Context;

/// Another resource that uses a repository.
struct Neighbour {
    job: JobSettings,
    series: Option<String>,
    backup_id: Option<String>,
}

/// The Restore's own passphrase, or else one with which its namespace has used the repository.
pub async fn find(context: &Context, restore: &Restore) -> kube::Result<Option<SecretKeyRef>> {
    if let Some(own) = &restore.spec.job.passphrase_secret_ref {
        return Ok(Some(own.clone()));
    }
    let namespace = restore.namespace().unwrap_or_default();
    let mut neighbours = Vec::new();
    for it in list::<ScheduledBackup>(context, &namespace).await? {
        neighbours.push(Neighbour {
            series: it.spec.backup.series.or(it.metadata.name),
            job: it.spec.backup.job,
            backup_id: None,
        });
    }
    // The passphrase of a failed run may be the cause of that.
    let sound = |status: Option<RunStatus>| status.filter(|it| it.phase != Phase::Failed);
    for it in list::<Backup>(context, &namespace).await? {
        neighbours.extend(sound(it.status).map(|status| Neighbour {
            series: it.spec.backup.series.or(it.metadata.name),
            job: it.spec.backup.job,
            backup_id: status.backup_id,
        }));
    }
    for it in list::<Restore>(context, &namespace).await? {
        neighbours.extend(sound(it.status).map(|status| Neighbour {
            series: it.spec.series,
            job: it.spec.job,
            backup_id: status.backup_id,
        }));
    }
    let Some(found) = choose(&restore.spec, neighbours) else {
        return Ok(None);
    };
    // An unencrypted backup must not wait for a Secret that it does not need.
    let secrets = beside::<Secret>(context, restore);
    Ok(secrets.get_metadata_opt(&found.name).await?.map(|_| found))
}

/// Prefers the resource of the same backup, and then one of the same series, even if that has no passphrase. Pure.
fn choose(spec: &RestoreSpec, neighbours: Vec<Neighbour>) -> Option<SecretKeyRef> {
    let differ = |own: &Option<String>, other: &Option<String>| own.is_none() || own != other;
    let own = place(&spec.job.repository);
    let candidates = neighbours
        .into_iter()
        .filter(|it| place(&it.job.repository) == own);
    let closest = candidates.min_by_key(|it| {
        (
            differ(&spec.backup_id, &it.backup_id),
            differ(&spec.series, &it.series),
            it.job.passphrase_secret_ref.is_none(),
        )
    });
    closest?.job.passphrase_secret_ref
}

/// A repository without the means to reach it, which may be read-only for a Restore.
fn place(repository: &Repository) -> Repository {
    let mut place = repository.clone();
    if let Some(s3) = &mut place.s3 {
        (s3.region, s3.secret_name, s3.ca_secret_ref) = (None, None, None);
    }
    place
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_passphrase_comes_from_the_closest_user_of_the_same_repository() {
        let chosen = |mut spec: Value, bucket: &str| {
            let neighbours = [("open", None), ("hourly", Some("h")), ("daily", Some("d"))];
            let neighbours = neighbours.map(|(series, secret)| Neighbour {
                job: serde_json::from_value(json!({
                    "repository": {"s3": {"bucket": "backups", "secretName": "writer"}},
                    "passphraseSecretRef": secret.map(|name| json!({"name": name, "key": "k"})),
                }))
                .unwrap(),
                series: Some(series.to_owned()),
                backup_id: Some(format!("{series}-1")),
            });
            spec["repository"] = json!({"s3": {"bucket": bucket, "secretName": "reader"}});
            let spec = serde_json::from_value(spec).unwrap();
            choose(&spec, neighbours.into()).map_or_else(String::new, |it| it.name)
        };
        assert_eq!(chosen(json!({}), "backups"), "h");
        assert_eq!(chosen(json!({"series": "daily"}), "backups"), "d");
        assert_eq!(chosen(json!({"backupId": "daily-1"}), "backups"), "d");
        assert_eq!(chosen(json!({"series": "open"}), "backups"), "");
        assert_eq!(chosen(json!({"series": "daily"}), "elsewhere"), "");
    }
}
