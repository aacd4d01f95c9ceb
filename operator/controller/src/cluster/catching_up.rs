//! Tracks servers that have not caught up since they started. Until they have, no other server may be evicted, as by a drain.
//! Pure.
//!
//! Under load every server lags slightly at almost any moment. A server therefore counts as caught up once it has been current at
//! any time since its start, which is recorded on its pod.
//!
//! There is no timeout after which evictions are allowed anyway: losing a node may lose its volume, and with it the last complete
//! replica. If catching up takes long, the user is notified and decides.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::fleet::started;
use super::observe::Observed;
use crate::names;

/// The servers' progress in catching up since they started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CatchingUp {
    /// The servers that still lag, with their start times.
    pub still: Vec<(String, Timestamp)>,
    /// The servers that have just caught up, with the start times to record on their pods.
    pub done: Vec<(String, String)>,
}

impl CatchingUp {
    pub fn of(pods: &BTreeMap<String, Pod>, observed: &Observed) -> CatchingUp {
        let mut all = CatchingUp::default();
        for (server, pod) in pods {
            let (Some(started), Some(stop_safety)) =
                (started(pod), observed.stop_safety.get(server))
            else {
                continue;
            };
            let noted = pod.annotations().get(names::CAUGHT_UP_ANNOTATION);
            match (noted == Some(&started.to_string()), stop_safety.current) {
                (true, _) => {}
                (false, true) => all.done.push((server.clone(), started.to_string())),
                (false, false) => all.still.push((server.clone(), started)),
            }
        }
        all
    }

    pub fn is_any(&self) -> bool {
        !self.still.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::observe::StopSafety;

    #[test]
    fn a_server_catches_up_once_after_each_start() {
        let observe = |noted: Option<&str>, current: bool| {
            let started = json!({"running": {"startedAt": "2030-01-01T00:00:00Z"}});
            let broker = json!({
                "name": "broker", "image": "", "imageID": "", "ready": true, "restartCount": 0, "state": started,
            });
            let annotations = noted.map(|noted| json!({"weir.dev/caught-up": noted}));
            let pod = json!({
                "metadata": {"name": "shop-0", "annotations": annotations},
                "status": {"containerStatuses": [broker]},
            });
            let pod = serde_json::from_value(pod).expect("a pod");
            let stop_safety = StopSafety {
                current,
                ..StopSafety::default()
            };
            let observed = Observed {
                stop_safety: [("shop-0".to_owned(), stop_safety)].into(),
                ..Observed::default()
            };
            CatchingUp::of(&[("shop-0".to_owned(), pod)].into(), &observed)
        };
        let before = "2029-01-01T00:00:00Z";
        for noted in [None, Some(before)] {
            assert!(observe(noted, false).is_any());
            let done = observe(noted, true);
            assert!(!done.is_any());
            let (_, started) = &done.done[0];
            // Under load the server lags again from time to time.
            assert_eq!(
                observe(Some(started.as_str()), false),
                CatchingUp::default()
            );
        }
    }
}
