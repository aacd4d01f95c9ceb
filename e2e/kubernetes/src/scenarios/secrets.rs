//! A User's Secret has the name and the form that the User asks for, and never takes somebody else's place.

use anyhow::ensure;
use serde_json::{Value, json};

use super::Outcome;
use crate::lookup::credentials;
use crate::objects::{SOON, USER, condition_of};
use crate::programs::kubectl;
use crate::world::{NAMESPACE, World};

const NAME: &str = "clerk";

pub async fn template(world: &mut World) -> anyhow::Result<Outcome> {
    let users = world.objects(USER);
    let template = |template: Value| json!({ "spec": { "secretTemplate": template } });
    let before = credentials(&world.client, NAMESPACE, NAME).await?;
    kubectl(&["create", "secret", "generic", "taken", "-n", NAMESPACE]).await?;
    users
        .patch(NAME, template(json!({"name": "taken"})))
        .await?;
    let is_taken = |user: &Value| {
        let found = condition_of(user, "Conflict")?;
        ensure!(found["status"] == "True", "{found}");
        Ok(found["message"].as_str().unwrap_or_default().to_owned())
    };
    let advice = users.wait(SOON, NAME, "meets a conflict", is_taken).await;
    let still = credentials(&world.client, NAMESPACE, NAME).await?;
    ensure!(still == before, "the credentials changed");
    let moved = json!({
        "name": "clerk-nats", "labels": {"team": "shop"}, "extraKeys": [{"key": "NATS_URL", "from": "url"}],
    });
    users.patch(NAME, template(moved)).await?;
    users.ready(SOON, NAME).await;
    let moved = credentials(&world.client, NAMESPACE, "clerk-nats").await?;
    ensure!(moved == before, "the credentials changed on their way");
    let left = credentials(&world.client, NAMESPACE, NAME).await;
    ensure!(left.is_err(), "the Secret of the first name is still there");
    users.patch(NAME, template(Value::Null)).await?;
    users.ready(SOON, NAME).await;
    world.connect(NAME).await?.flush().await?;
    kubectl(&["delete", "secret", "taken", "-n", NAMESPACE]).await?;
    Ok(Outcome::Passed(format!(
        "credentials move to a Secret of another name and back; where that is somebody else's the User says: {advice}"
    )))
}
