//! Detects whether this server can read the objects that a snapshot refers to. Each broker may have its own archive.

use crate::replica::Replica;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::replica) enum Sharing {
    #[default]
    Unknown,
    Probing,
    Shared,
    /// This server has a different archive, so snapshots must contain the messages themselves.
    Separate,
}

impl Sharing {
    /// The probe's result so far. If there is none, starts a search for one of the objects with these paths.
    pub(in crate::replica) fn probe(replica: &Replica, paths: Vec<String>) -> Sharing {
        let (Some(archive), Some(this)) = (replica.storage.archive.clone(), replica.this()) else {
            return Sharing::Separate;
        };
        let mut sharing = replica.archiving.sharing.lock();
        if *sharing == Sharing::Unknown {
            *sharing = Sharing::Probing;
            task_cpu::spawn("jetstream", async move {
                let found = match archive.has_any(paths).await {
                    Ok(true) => Sharing::Shared,
                    Ok(false) => Sharing::Separate,
                    Err(error) => {
                        let (account, stream) = this.key();
                        tracing::warn!(account, stream, %error, "cannot reach the archive that a snapshot refers to; will retry");
                        Sharing::Unknown
                    }
                };
                *this.archiving.sharing.lock() = found;
            });
        }
        *sharing
    }
}
