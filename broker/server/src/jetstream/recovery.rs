//! The effect of a forced recovery on this server's store: the survivor's is rebuilt, and those of the other former
//! members are fenced.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context;
use consensus::NodeId;
use consensus::formation::{ClusterId, Identity};
use engine::peer::Lineage;
use settings::Options;
use storage::fs::{DiskFs, FileSystem};

use crate::fencing::{Fenced, Superseded};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Start normally.
    None,
    /// Join a cluster, but bootstrap none.
    Join,
    Rebuild,
    /// Move the store aside, and start empty.
    Fence,
    /// Mark the store as a duplicate, and do not start.
    Refuse,
}

impl Step {
    pub fn of(options: &Options, superseded: &Superseded, node: NodeId, lineage: &Lineage) -> Step {
        let rebuild = options.jetstream.recovery.rebuild.as_ref();
        let superseded = superseded.borrow();
        match lineage.cluster {
            _ if options.cluster.port.is_none() => Step::None,
            // Before a rebuild, so that a copy of the survivor's store does not become a second cluster.
            Some(id) if superseded.contains(&Fenced::Cluster(id)) => Step::Fence,
            Some(_) if superseded.contains(&Fenced::Store(node)) => Step::Fence,
            _ if superseded.contains(&Fenced::Duplicate(node)) => Step::Refuse,
            Some(id)
                if rebuild.is_some_and(|rebuild| {
                    rebuild.cluster_id == id.0
                        && options.server_name.as_ref() == Some(&rebuild.survivor)
                }) =>
            {
                Step::Rebuild
            }
            Some(id) if fenced(options).contains(&id) => Step::Fence,
            None if rebuild.is_some() || !superseded.is_empty() => Step::Join,
            _ => Step::None,
        }
    }
}

pub fn fenced(options: &Options) -> BTreeSet<ClusterId> {
    let ids = options.jetstream.recovery.fenced.iter();
    ids.copied().map(ClusterId).collect()
}

/// Renames the store, which may hold the only copy of messages that the survivor lacked.
pub fn set_aside(store_dir: &Path, identity: &Identity) -> anyhow::Result<()> {
    // Moving a link instead of its target would put the new store on another volume.
    let store_dir = &store_dir.canonicalize()?;
    let parent = store_dir
        .parent()
        .context("the store has no parent directory")?;
    let mut aside = (1..).map(|copy| parent.join(format!("fenced-{}-{copy}", identity.node)));
    let aside = aside.find(|dir| !dir.exists()).unwrap_or_default();
    // Keep the `jetstream` subdirectory, so that the new directory can be used as a `store_dir`.
    let moved = DiskFs
        .create_dir_all(&aside)
        .and_then(|()| DiskFs.rename(store_dir, &aside.join("jetstream")))
        .and_then(|()| DiskFs.create_dir_all(store_dir))
        .and_then(|()| DiskFs.sync_dir(&aside))
        .and_then(|()| DiskFs.sync_dir(parent));
    moved.with_context(|| {
        format!(
            "the store {} was replaced by a forced recovery, and cannot be moved aside; empty it",
            store_dir.display()
        )
    })?;
    tracing::warn!(
        moved_to = %aside.display(),
        "fenced: this store was replaced by a forced recovery; joining with an empty store"
    );
    Ok(())
}
