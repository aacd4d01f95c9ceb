//! The columns of the matrix: what each client tries.

use std::collections::BTreeMap;

use e2e::raw::Message;

use crate::Outcome;
use crate::case::Case;
use crate::server::{Client, Server};
use crate::states::BURST_STATE;

const SUBJECTS: [&str; 7] = ["a", "a.a", "a.b", "a.b.c", "b", "b.a", "b.b"];
const SUBSCRIPTIONS: [&str; 11] = [
    "a", "a.b", "b", "a.*", "a.>", "*.b", ">", "a.b q", "a.b v.1", "a.* q", "> v.1",
];
/// Requests that wait for their responses at the same time.
const BURST: usize = 6000;

pub const CONNECT: &str = "connect";

/// By operation, whether it succeeded. One that could not be tried is absent.
pub type Allowed = BTreeMap<String, bool>;

/// Tries every operation; `client` is `None` if its login was refused.
pub async fn attempt(
    server: &Server,
    case: &Case,
    client: Option<(Client, u64)>,
) -> Outcome<Allowed> {
    let mut allowed = Allowed::from([(CONNECT.to_owned(), client.is_some())]);
    let Some((mut client, id)) = client else {
        return Ok(allowed);
    };
    let page = server.page(&format!("/connz?auth=true&cid={id}")).await?;
    for field in ["jwt", "pass", "auth_token"] {
        if let Some(secret) = case.credentials.fields[field].as_str() {
            let is_shown = !secret.is_empty() && page.contains(&format!("{secret:?}"));
            allowed.insert(format!("read {field} in connz"), is_shown);
        }
    }
    let output = client.exchange("PUB $SYS.REQ.USER.AUTH 0\r\n\r\n").await?;
    allowed.insert("publish a callout request".into(), output.errors.is_empty());
    // The peer is refused if the whole account is.
    if let Some((mut peer, _)) = server.login("peer", &case.peer).await? {
        peer.exchange("SUB > 1\r\n").await?;
        publish_and_subscribe(&mut client, &mut peer, &mut allowed).await?;
        respond(&mut client, &mut peer, case, &mut allowed).await?;
    }
    Ok(allowed)
}

/// What `to` receives when `from` sends these operations.
async fn relay(from: &mut Client, operations: &str, to: &mut Client) -> Outcome<Vec<Message>> {
    from.exchange(operations).await?;
    Ok(to.exchange("").await?.messages)
}

fn count(messages: &[Message], subject: &str) -> usize {
    messages.iter().filter(|it| it.subject == subject).count()
}

async fn publish_and_subscribe(
    client: &mut Client,
    peer: &mut Client,
    allowed: &mut Allowed,
) -> Outcome<()> {
    let publishes = SUBJECTS
        .map(|subject| format!("PUB {subject} 0\r\n\r\n"))
        .concat();
    let received = relay(client, &publishes, peer).await?;
    for subject in SUBJECTS {
        allowed.insert(format!("publish {subject}"), count(&received, subject) > 0);
    }
    for filter in SUBSCRIPTIONS {
        let output = client.exchange(&format!("SUB {filter} 1\r\n")).await?;
        allowed.insert(format!("subscribe {filter}"), output.errors.is_empty());
        peer.exchange(&publishes).await?;
        let received = client.exchange("UNSUB 1\r\n").await?.messages;
        for subject in SUBJECTS {
            allowed.insert(
                format!("receive {subject} on {filter}"),
                count(&received, subject) > 0,
            );
        }
    }
    Ok(())
}

async fn respond(
    client: &mut Client,
    peer: &mut Client,
    case: &Case,
    allowed: &mut Allowed,
) -> Outcome<()> {
    client.exchange("SUB > 1\r\n").await?;
    relay(peer, "PUB b r.b 0\r\n\r\nPUB a.b r.a.b 0\r\n\r\n", client).await?;
    for reply in ["r.b", "r.a.b", "r.unasked"] {
        let received = relay(client, &format!("PUB {reply} 0\r\n\r\n").repeat(3), peer).await?;
        for times in 1..=3 {
            allowed.insert(
                format!("respond {times}x on {reply}"),
                count(&received, reply) >= times,
            );
        }
    }
    if case.name == BURST_STATE {
        let burst = |start: &str| -> String {
            (0..BURST)
                .map(|n| format!("{start} burst.{n} 0\r\n\r\n"))
                .collect()
        };
        relay(peer, &burst("PUB b"), client).await?;
        let mut received = relay(client, &burst("PUB"), peer).await?;
        received.retain(|message| message.subject.starts_with(b"burst."));
        allowed.insert("respond to a burst".into(), received.len() == BURST);
    }
    Ok(())
}
