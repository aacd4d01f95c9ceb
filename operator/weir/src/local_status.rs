//! The file in which `weir up` stores resource statuses for `weir doctor`, as Kubernetes would store them.

use std::path::{Path, PathBuf};

use doctor::Resource;
use reconcile::Report;
use reconcile::bridge::Health;
use serde_json::json;

use crate::manifests::Name;

/// In the data directory. It lists only the resources that are not ready.
const FILE: &str = "status.json";

/// Deletes the file when it is dropped.
pub struct StatusFile {
    path: PathBuf,
    written: Option<Vec<Resource>>,
}

impl StatusFile {
    pub fn new(data: &Path) -> StatusFile {
        StatusFile {
            path: data.join(FILE),
            written: None,
        }
    }

    pub fn update<'a>(
        &mut self,
        report: &Report,
        bridges: impl Iterator<Item = (&'a Name, &'a Health)>,
    ) {
        let failed = report
            .outcomes
            .iter()
            .filter(|outcome| !outcome.is_synced());
        let failed = failed.map(|outcome| Resource {
            kind: outcome.id.kind.to_string(),
            namespace: outcome.id.namespace.clone(),
            name: outcome.id.name.clone(),
            status: json!({"conditions": outcome.sync().conditions}),
        });
        let bridges = bridges.filter(|(_, health)| !health.is_running()).map(|(id, health)| Resource {
            kind: "Bridge".to_owned(),
            namespace: id.namespace.clone(),
            name: id.name.clone(),
            status: json!({"conditions": [{"type": "Ready", "status": "False", "reason": health.reason.as_str(), "message": health.message}]}),
        });
        let all = Vec::from_iter(failed.chain(bridges));
        if self.written.as_ref() != Some(&all) {
            let next = self.path.with_extension("next");
            let written = std::fs::write(&next, json!(all).to_string())
                .and_then(|()| std::fs::rename(&next, &self.path));
            // A full disk must not stop the brokers. The next call tries again.
            self.written = written.ok().map(|()| all);
        }
    }
}

impl Drop for StatusFile {
    fn drop(&mut self) {
        std::fs::remove_file(&self.path).ok();
    }
}

pub fn read(data: &Path) -> anyhow::Result<Vec<Resource>> {
    Ok(serde_json::from_slice(&std::fs::read(data.join(FILE))?)?)
}
