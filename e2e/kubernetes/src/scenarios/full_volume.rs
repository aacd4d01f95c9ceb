//! A broker whose volume is full refuses messages, and goes on when there is more room.

use anyhow::{bail, ensure};
use async_nats::jetstream::{self, stream};

use crate::lab::Lab;
use crate::objects::{SOON, wait};

const NAME: &str = "FILL";
const SUBJECT: &str = "fill";
const MESSAGE_BYTES: usize = 900 * 1024;
const REFILL_INTERVAL: std::time::Duration = std::time::Duration::from_secs(2);
/// More than fits into any volume that is used here.
const MESSAGES_MAX: u64 = 2000;

/// Fills the volume of a broker with these tags; `grow` makes it larger. What publishers and people are told.
pub async fn fills(
    lab: &Lab<'_>,
    tags: &[&str],
    grow: impl AsyncFnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<String> {
    let context = jetstream::new(lab.connect().await);
    let placement = stream::Placement {
        cluster: None,
        tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
    };
    let config = stream::Config {
        name: NAME.to_owned(),
        subjects: vec![SUBJECT.to_owned()],
        placement: Some(placement),
        ..stream::Config::default()
    };
    context.create_stream(config).await?;
    let (mut stored, refusal) = fill(&context).await?;
    // A checkpoint frees the space of the log, so the volume stays full only if publishers go on.
    let refill = async {
        loop {
            lab.look().await?;
            tokio::time::sleep(REFILL_INTERVAL).await;
            stored += fill(&context).await?.0;
        }
    };
    let said = tokio::select! {
        said = lab.says("Stalled", "VolumeFull") => said,
        failed = refill => return failed,
    };
    grow().await?;
    wait(SOON, "there is room again", async || {
        publish(&context).await
    })
    .await;
    lab.ready().await;
    let messages = context.get_stream(NAME).await?.cached_info().state.messages;
    ensure!(
        messages > stored,
        "{messages} messages are left of {stored} and one more"
    );
    context.delete_stream(NAME).await?;
    Ok(format!(
        "a full volume takes no message ({refusal}), people are told: {said}; when it is larger all {stored} are there, and more are \
         taken"
    ))
}

/// Publishes until that is refused; how many messages were acknowledged, and the refusal.
async fn fill(context: &jetstream::Context) -> anyhow::Result<(u64, String)> {
    for stored in 0..MESSAGES_MAX {
        if let Err(refusal) = publish(context).await {
            return Ok((stored, refusal.to_string()));
        }
    }
    bail!("{MESSAGES_MAX} messages do not fill it")
}

async fn publish(context: &jetstream::Context) -> anyhow::Result<()> {
    let payload = vec![7; MESSAGE_BYTES];
    let acknowledged = context.publish(SUBJECT, payload.into()).await?;
    acknowledged.await?;
    Ok(())
}
