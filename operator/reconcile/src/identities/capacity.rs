//! What a cluster's brokers can store, according to their JetStream reports. Pure.

use serde_json::Value;

use crate::fleet::{Brokers, EXCLUDED_TAG};

/// Bytes on all brokers together.
#[derive(Clone, Copy, Default)]
pub(super) struct Space {
    /// Includes `memory`, because memory streams are also written to the volumes.
    pub(super) volume: u64,
    pub(super) memory: u64,
}

impl Space {
    pub(super) fn combine(self, other: Space, operation: fn(u64, u64) -> u64) -> Space {
        Space {
            volume: operation(self.volume, other.volume),
            memory: operation(self.memory, other.memory),
        }
    }
}

pub(super) struct Capacity {
    /// In a super-cluster this covers all clusters, as an account's limits do.
    pub(super) space: Space,
    /// How many of the cluster's brokers did not report. They add nothing, because they may never start.
    pub(super) missing: usize,
}

impl Capacity {
    /// `None` if no broker reported a store. A count of zero in `brokers` means that their number is unknown.
    pub(super) fn of(responses: &[Vec<u8>], brokers: &Brokers) -> Option<Capacity> {
        let mut own = Vec::new();
        let mut foreign = Vec::new();
        for (cluster, space) in responses.iter().filter_map(|it| store(it)) {
            match cluster.as_ref().zip(brokers.cluster.as_ref()) {
                Some((reported, name)) if reported != name => foreign.push(space),
                _ => own.push(space),
            }
        }
        let expected = usize::from(brokers.count);
        let missing = expected.saturating_sub(own.len());
        if expected > 0 {
            // The surplus of a scale-down does not count. Any broker may be the one that leaves, so assume the largest.
            own.sort_by_key(|space| (space.volume, space.memory));
            own.truncate(expected);
        }
        let stores = own.into_iter().chain(foreign);
        let space = stores.reduce(|sum, space| sum.combine(space, u64::saturating_add))?;
        Some(Capacity { space, missing })
    }
}

/// The cluster of a broker that runs JetStream, and the space that it offers to streams.
fn store(response: &[u8]) -> Option<(Option<String>, Space)> {
    let response: Value = serde_json::from_slice(response).ok()?;
    let config = &response["data"]["config"];
    let limits = Space {
        volume: config["max_storage"].as_u64().filter(|bytes| *bytes > 0)?,
        memory: config["max_memory"].as_u64()?,
    };
    let server = &response["server"];
    let tags = server["tags"].as_array().into_iter().flatten();
    let mut tags = tags.filter_map(Value::as_str);
    let space = match tags.any(|tag| tag.eq_ignore_ascii_case(EXCLUDED_TAG)) {
        true => Space::default(),
        false => limits,
    };
    Some((server["cluster"].as_str().map(str::to_owned), space))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report(cluster: &str, volume: u64, tag: &str) -> Vec<u8> {
        let response = json!({
            "server": {"cluster": cluster, "tags": [tag]},
            "data": {"config": {"max_storage": volume, "max_memory": 1}},
        });
        response.to_string().into_bytes()
    }

    #[test]
    fn only_brokers_that_report_stay_and_take_streams_count() {
        let responses = [
            report("east", 20, "ssd"),
            report("east", 10, "ssd"),
            report("east", 40, EXCLUDED_TAG),
            report("west", 100, "ssd"),
        ];
        for (count, volume, missing) in [(3, 130, 0), (2, 110, 0), (5, 130, 2), (0, 130, 0)] {
            let brokers = Brokers {
                count,
                cluster: Some("east".to_owned()),
                ..Brokers::default()
            };
            let capacity = Capacity::of(&responses, &brokers).expect("a capacity");
            assert_eq!(capacity.space.volume, volume, "{count}");
            assert_eq!(capacity.missing, missing, "{count}");
        }
    }
}
