//! Checkpoints and snapshots of the meta group as JSON. Their version is the cluster's feature level, and at least the
//! floor.
//!
//! The level 1 release checks no version and ignores unknown fields, so later versions have a shape that it cannot parse.

use std::borrow::Cow;
use std::io;

use replicas::format::json_version;
use replicas::level::Level;
use replicas::meta::MetaState;
use serde::{Deserialize, Serialize};
use storage::format::Format;

const CHECKPOINT: Format = Format::new("meta checkpoint", Level::NEWEST.0);
const SNAPSHOT: Format = Format::new("meta snapshot", Level::NEWEST.0);

/// The state and the log index that it reflects. This is also the format of a version 1 snapshot.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Held {
    pub applied: u64,
    pub state: MetaState,
}

/// The content of a checkpoint. This is also its version 1 format.
#[derive(Debug, Deserialize)]
pub(super) struct Checkpoint {
    pub seal: Vec<u8>,
    pub held: Held,
}

/// A checkpoint or snapshot from version 2 on.
#[derive(Serialize, Deserialize)]
struct Versioned<'a> {
    version: Level,
    /// An explanation for administrators. The level 1 release expects an array under this key, so it fails and quotes
    /// this text in its error.
    #[serde(rename = "seal")]
    notice: String,
    /// Empty in snapshots, whose seal travels separately.
    consensus_seal: Vec<u8>,
    held: Cow<'a, Held>,
}

pub(super) fn encode_checkpoint(seal: &[u8], held: &Held) -> serde_json::Result<Vec<u8>> {
    let version = held.state.level().max(Level::FLOOR);
    serde_json::to_vec(&Versioned {
        version,
        notice: format!("this store is at feature level {version} and needs a newer release"),
        consensus_seal: seal.to_vec(),
        held: Cow::Borrowed(held),
    })
}

pub(super) fn encode_snapshot(held: &Held) -> serde_json::Result<Vec<u8>> {
    encode_checkpoint(&[], held)
}

pub(super) fn decode_checkpoint(bytes: &[u8]) -> io::Result<Checkpoint> {
    match decode_versioned(CHECKPOINT, bytes)? {
        Some(checkpoint) => Ok(checkpoint),
        None => Ok(serde_json::from_slice(bytes)?),
    }
}

pub(super) fn decode_snapshot(bytes: &[u8]) -> io::Result<Held> {
    let held = match decode_versioned(SNAPSHOT, bytes)? {
        Some(checkpoint) => checkpoint.held,
        None => serde_json::from_slice(bytes)?,
    };
    // The level becomes the version of the next checkpoint.
    SNAPSHOT.check(held.state.level().0)?;
    Ok(held)
}

/// Decodes version 2 and later. Returns `None` for version 1.
fn decode_versioned(format: Format, bytes: &[u8]) -> io::Result<Option<Checkpoint>> {
    let version = json_version(bytes);
    format.check(version)?;
    if version == Level::BASE.0 {
        return Ok(None);
    }
    let versioned: Versioned<'_> = serde_json::from_slice(bytes)?;
    Ok(Some(Checkpoint {
        seal: versioned.consensus_seal,
        held: versioned.held.into_owned(),
    }))
}

#[cfg(test)]
mod tests {
    use replicas::meta::MetaCommand;
    use storage::format::NewerFormat;

    use super::*;

    #[test]
    fn no_release_below_the_floor_reads_what_is_written() {
        for level in [Level::BASE, Level::NEWEST] {
            let mut held = Held::default();
            held.state.apply(MetaCommand::RaiseLevel { level });
            let checkpoint = encode_checkpoint(b"seal", &held).unwrap();
            let snapshot = encode_snapshot(&held).unwrap();
            let decoded = decode_checkpoint(&checkpoint).unwrap();
            assert_eq!((&decoded.seal[..], &decoded.held), (&b"seal"[..], &held));
            assert_eq!(decode_snapshot(&snapshot).unwrap(), held);
            let parsed = [
                serde_json::from_slice::<Checkpoint>(&checkpoint).is_ok(),
                serde_json::from_slice::<Held>(&snapshot).is_ok(),
            ];
            assert_eq!(parsed, [false; 2]);
            assert!(json_version(&checkpoint) >= Level::FLOOR.0);
        }
    }

    #[test]
    fn a_newer_snapshot_is_refused_whatever_its_shape() {
        let error = decode_snapshot(br#"{"version":99,"held":7}"#).unwrap_err();
        assert!(NewerFormat::of(&error).is_some(), "{error}");
    }
}
