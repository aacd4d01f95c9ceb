//! Detects a store directory written by nats-server.

use std::path::Path;

use anyhow::bail;
use storage::fs::FileSystem;

/// The folder of an account in which nats-server keeps its streams.
const STREAMS_DIR: &str = "streams";

/// Fails if the directory has nats-server streams, also beside Weir's own data: a user who only swapped the binary
/// would find those streams missing.
pub fn refuse(fs: &dyn FileSystem, store_dir: &Path) -> anyhow::Result<()> {
    let has_streams = |account: &str| {
        let streams = fs.read_dir(&store_dir.join(account).join(STREAMS_DIR));
        streams.is_ok_and(|streams| streams.iter().any(|stream| stream.is_dir))
    };
    let entries = fs.read_dir(store_dir)?;
    let Some(account) = entries.iter().find(|entry| has_streams(&entry.name)) else {
        return Ok(());
    };
    bail!(
        "{} contains streams in nats-server's storage format (account {:?}), which Weir cannot \
         read. Start nats-server on this directory and Weir on another, and move them with `weir migrate`. \
         If they are not needed, move the account's directory away",
        store_dir.display(),
        account.name
    )
}

#[cfg(test)]
mod tests {
    use storage::fs::SimFs;

    use super::*;

    #[test]
    fn a_store_with_nats_server_streams_is_refused() {
        let (fs, dir) = (SimFs::new(1), Path::new("/data/jetstream"));
        fs.create_dir_all(&dir.join("$G/streams")).unwrap();
        refuse(&fs, dir).expect("there is no stream");
        fs.create_dir_all(&dir.join("$G/streams/ORDERS/msgs"))
            .unwrap();
        let refusal = refuse(&fs, dir).unwrap_err().to_string();
        assert!(refusal.contains("\"$G\""), "{refusal}");
        fs.create_dir_all(&dir.join(super::super::LOG_DIR)).unwrap();
        refuse(&fs, dir).expect_err("an earlier trial of Weir changes nothing");
    }
}
