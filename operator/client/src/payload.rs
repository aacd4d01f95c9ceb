//! Finds out by trying how large a request may be. The client library knows only the server's payload limit, not the
//! account's or the user's.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use async_nats::Request;

use crate::{Endpoint, request};

/// Servers give a restore up after about 4 s without a chunk.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(1);
/// One failure may be a stall or an unrelated reconnect.
const SIZE_ATTEMPTS: u32 = 2;
const RECONNECT_POLL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Passage {
    Prompt,
    /// As with a rate limit.
    Slow,
    /// As with a payload limit, for which servers close the connection.
    Refused,
}

/// The size for a restore's chunks, from `least` to `most`. `None` if a request of `least` bytes is too large.
///
/// The connection may be closed and opened again, so nothing else should use it meanwhile.
pub async fn chunk_bytes(endpoint: &Endpoint, least: usize, most: usize) -> Option<usize> {
    let of_server = endpoint.client.max_payload();
    if least > of_server || passage(endpoint, least).await == Passage::Refused {
        return None;
    }
    let (mut bytes, most) = (least.max(1), most.min(of_server));
    while bytes < most {
        let next = most.min(bytes * 2);
        if passage(endpoint, next).await != Passage::Prompt {
            break;
        }
        bytes = next;
    }
    Some(bytes)
}

async fn passage(endpoint: &Endpoint, bytes: usize) -> Passage {
    let mut outcome = Passage::Refused;
    for _ in 0..SIZE_ATTEMPTS {
        outcome = send_padded(endpoint, bytes).await;
        if outcome == Passage::Prompt {
            break;
        }
    }
    outcome
}

/// Sends a request of this size that changes nothing.
async fn send_padded(endpoint: &Endpoint, bytes: usize) -> Passage {
    let client = &endpoint.client;
    let mut body = br#"{"subject":"weir.restore.probe"}"#.to_vec();
    body.resize(bytes.max(body.len()), b' ');
    let subject = format!("{}.STREAM.NAMES", endpoint.api);
    let statistics = client.statistics();
    let connects = statistics.connects.load(Relaxed);
    let reconnected = async {
        while statistics.connects.load(Relaxed) == connects {
            tokio::time::sleep(RECONNECT_POLL).await;
        }
    };
    let started = tokio::time::Instant::now();
    tokio::select! {
        () = reconnected => Passage::Refused,
        response = request(client, &subject, Request::new().payload(body.into())) => {
            match response.is_ok() && started.elapsed() <= REQUEST_TIME_MAX {
                true => Passage::Prompt,
                false => Passage::Slow,
            }
        }
    }
}
