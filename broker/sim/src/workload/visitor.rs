//! A client that asks the keys stream for the last value of keys that others write.

use std::time::Duration;

use engine::bus::Outgoing;
use serde_json::json;

use super::{PATIENCE, rest};
use crate::client::Client;
use crate::history::Recorder;
use crate::names::KEYS;

const PAUSE: Duration = Duration::from_millis(50);
/// In percent: how often it goes on at another broker, which may still take another one for the leader.
const TURNS_AWAY: u64 = 20;

#[derive(Clone, Copy, Debug)]
pub enum Read {
    Api,
    Direct,
}

/// Reads one key after the other and notes where it missed what had been acknowledged before it asked.
pub async fn run(mut client: Client, history: Recorder, read: Read) {
    loop {
        rest(&history, PAUSE).await;
        if client.dice().percent(TURNS_AWAY) {
            client.turn_away();
        }
        let keys = history.write(|history| history.puts.len() as u64);
        if keys == 0 {
            continue;
        }
        let chosen = client.dice().roll(keys) as usize;
        let last_acked = history.write(|history| {
            let (key, puts) = history.puts.iter().nth(chosen)?;
            let acked = puts.iter().filter_map(|put| put.acked_seq).max()?;
            Some((key.clone(), acked))
        });
        let Some((key, acked)) = last_acked else {
            continue;
        };
        let found = match read {
            Read::Api => api_get(&mut client, &key).await,
            Read::Direct => direct_get(&mut client, &key).await,
        };
        let Some(found) = found else {
            continue;
        };
        history.write(|history| {
            history.visits += 1;
            if found < acked {
                let missed =
                    format!("{read:?}: {key} was read as {found} after {acked} was acknowledged");
                history.missed.push(missed);
            }
        });
    }
}

async fn api_get(client: &mut Client, key: &str) -> Option<u64> {
    let request = json!({ "last_by_subj": key });
    let subject = format!("STREAM.MSG.GET.{KEYS}");
    client.api(&subject, &request, PATIENCE).await?["message"]["seq"].as_u64()
}

/// Ignores the answers of the stream's mirror, which may lag.
async fn direct_get(client: &mut Client, key: &str) -> Option<u64> {
    let get = Outgoing::new(format!("$JS.API.DIRECT.GET.{KEYS}.{key}"), "");
    let reply = client.request(get, PATIENCE).await?;
    let headers = String::from_utf8_lossy(&reply.headers);
    let header = |name: &str| headers.lines().find_map(|line| line.strip_prefix(name));
    header("Nats-Stream: ").filter(|stream| *stream == KEYS)?;
    header("Nats-Sequence: ")?.parse().ok()
}
