//! Learns the ID of the store's volume from the platform.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use settings::volume_id::{BINDING_FILE, Binding, ID_VARIABLE, POD_DIR_VARIABLE, POD_UID_FILE};
use tokio::time::Instant;

/// How long a new pod waits for the operator. It covers the election of another replica of the operator.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, PartialEq, Eq)]
enum Claim {
    Known(String),
    /// The operator has not seen this pod yet.
    Unknown,
    /// This pod is a copy of another, so its volume is probably one too.
    OfAnotherPod,
}

fn pod_dir() -> Option<PathBuf> {
    std::env::var_os(POD_DIR_VARIABLE).map(PathBuf::from)
}

/// The volume's ID, if the platform has given one.
pub fn get() -> Option<String> {
    let Some(dir) = pod_dir() else {
        return std::env::var(ID_VARIABLE).ok().filter(|id| !id.is_empty());
    };
    match read_claim(&dir) {
        Ok(Claim::Known(uid)) => Some(uid),
        Ok(Claim::Unknown | Claim::OfAnotherPod) | Err(_) => None,
    }
}

/// Returns once the store may be opened. Only a broker in a pod of the operator has to wait.
pub async fn wait() -> anyhow::Result<()> {
    if let Some(dir) = pod_dir() {
        wait_for_claim(&dir).await?;
    }
    if let Some(id) = get() {
        tracing::info!("  Volume:   {id}");
    }
    Ok(())
}

async fn wait_for_claim(dir: &Path) -> anyhow::Result<()> {
    let deadline = Instant::now() + OPERATOR_TIMEOUT;
    let mut logged = None;
    loop {
        let claim = read_claim(dir)?;
        match claim {
            Claim::Known(_) => return Ok(()),
            Claim::Unknown if Instant::now() >= deadline => {
                tracing::warn!(
                    "the operator has not passed the volume's ID within {OPERATOR_TIMEOUT:?}; starting without it, \
                     so only peers can tell whether the volume was restored"
                );
                return Ok(());
            }
            _ if logged.as_ref() == Some(&claim) => {}
            Claim::Unknown => tracing::info!("Waiting for the operator to pass the volume's ID"),
            Claim::OfAnotherPod => tracing::warn!(
                "this pod was restored from a backup; its store stays closed until the operator runs and passes the \
                 volume's ID"
            ),
        }
        logged = Some(claim);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn read_claim(dir: &Path) -> anyhow::Result<Claim> {
    let read = |name| {
        let path = dir.join(name);
        std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    };
    let pod_uid = read(POD_UID_FILE)?;
    Ok(match Binding::parse(&read(BINDING_FILE)?) {
        Some(binding) if binding.pod_uid == pod_uid.trim() => {
            Claim::Known(binding.claim_uid.to_owned())
        }
        Some(_) => Claim::OfAnotherPod,
        None => Claim::Unknown,
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tempfile::TempDir;
    use tokio::time::timeout;

    use super::*;

    fn pod(binding: &str) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(POD_UID_FILE), "pod-2").unwrap();
        bind(&dir, binding);
        dir
    }

    fn bind(dir: &TempDir, binding: &str) {
        std::fs::write(dir.path().join(BINDING_FILE), binding).unwrap();
    }

    #[test]
    fn only_a_binding_of_this_pod_gives_an_id() {
        for (binding, claim) in [
            ("pod-2/claim-1", Claim::Known("claim-1".to_owned())),
            ("pod-1/claim-1", Claim::OfAnotherPod),
            ("", Claim::Unknown),
            ("pod-2/", Claim::Unknown),
            ("claim-1", Claim::Unknown),
        ] {
            assert_eq!(read_claim(pod(binding).path()).unwrap(), claim, "{binding}");
        }
        assert!(read_claim(tempfile::tempdir().unwrap().path()).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_pod_starts_without_the_operator_after_the_timeout() {
        for (binding, waited) in [("", OPERATOR_TIMEOUT), ("pod-2/claim-1", Duration::ZERO)] {
            let began = Instant::now();
            wait_for_claim(pod(binding).path()).await.unwrap();
            assert_eq!(began.elapsed().as_secs(), waited.as_secs());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_restored_pod_waits_until_the_operator_has_seen_it() {
        let dir = pod("pod-1/claim-1");
        let mut waiting = pin!(wait_for_claim(dir.path()));
        assert!(timeout(3 * OPERATOR_TIMEOUT, &mut waiting).await.is_err());
        bind(&dir, "pod-2/claim-2");
        waiting.await.unwrap();
    }
}
