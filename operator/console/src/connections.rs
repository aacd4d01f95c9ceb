//! The connections of an account, from each server that answers.

use data_encoding::BASE64URL_NOPAD;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::json::{items, number, text};
use crate::query::Query;
use crate::session::Session;

const ROWS_MAX: usize = 20_000;
const SUBSCRIPTIONS_MAX: usize = 10_000;

/// `query` asks for the open or for the closed ones.
pub async fn list(session: &Session, query: Query<'_>) -> Result<Value, Failure> {
    // An ordinary account cannot learn how many servers there are.
    let expected = |first: &Value| match first["server"]["cluster"].is_null() {
        true => 1,
        false => usize::MAX,
    };
    let answers = session.ask_all(query, expected).await?;
    let (mut rows, mut warnings, mut total) = (Vec::new(), Vec::new(), 0_u64);
    for answer in &answers {
        warnings.extend(error(answer));
        total = total.saturating_add(number(&answer["data"]["total"]));
        let listed = items(&answer["data"]["connections"]).take(ROWS_MAX - rows.len());
        rows.extend(listed.map(|connection| row(answer, connection)));
    }
    if total > rows.len() as u64 {
        let listed = rows.len();
        warnings.push(format!(
            "Showing {listed} of {total} connections: those of each server that were active last."
        ));
    }
    Ok(json!({"rows": rows, "total": total, "servers": answers.len(), "warnings": warnings}))
}

/// One connection, open or closed, with its subscriptions.
pub async fn detail(session: &Session, server: &str, id: u64) -> Result<Value, Failure> {
    let answers = session
        .ask_all(Query::Connection(server, id), |_| 1)
        .await?;
    let answer = answers.first().unwrap_or(&Value::Null);
    let mut listed = items(&answer["data"]["connections"]);
    let Some(connection) = listed.find(|connection| connection["cid"] == id) else {
        let gone = || format!("Server {server} no longer knows connection {id}.");
        return Err(Failure::Unavailable(error(answer).unwrap_or_else(gone)));
    };
    let subscriptions = items(&connection["subscriptions_list_detail"]);
    let subscriptions = subscriptions.take(SUBSCRIPTIONS_MAX).map(|it| {
        json!({"subject": text(&it["subject"]), "queue": text(&it["qgroup"]), "messages": number(&it["msgs"])})
    });
    Ok(json!({
        "connection": row(answer, connection),
        "subscriptions": subscriptions.collect::<Vec<_>>(),
    }))
}

fn error(answer: &Value) -> Option<String> {
    let description = answer["error"]["description"].as_str()?;
    let server = text(&answer["server"]["name"]);
    Some(format!("Server {server}: {description}"))
}

/// Servers withhold the JWT of a bearer user, which so appears under its public key.
fn row(answer: &Value, connection: &Value) -> Value {
    let user = user_name(text(&connection["jwt"]));
    let protocol = connection["type"].as_str().filter(|it| !it.is_empty());
    json!({
        "server": answer["server"]["name"],
        "id": connection["cid"],
        "name": text(&connection["name"]),
        "mqttClient": connection["mqtt_client"],
        "protocol": protocol.unwrap_or(text(&connection["kind"])).to_lowercase(),
        "library": format!("{} {}", text(&connection["lang"]), text(&connection["version"])).trim(),
        "user": user.as_deref().unwrap_or(text(&connection["authorized_user"])),
        "host": text(&connection["ip"]),
        "port": number(&connection["port"]),
        "tls": connection["tls_version"],
        "started": connection["start"],
        "lastActive": connection["last_activity"],
        "stopped": connection["stop"],
        "reason": connection["reason"],
        "rtt": connection["rtt"],
        "pending": number(&connection["pending_bytes"]),
        "subscriptions": number(&connection["subscriptions"]),
        "published": {"msgs": number(&connection["in_msgs"]), "bytes": number(&connection["in_bytes"])},
        "received": {"msgs": number(&connection["out_msgs"]), "bytes": number(&connection["out_bytes"])},
    })
}

/// The name in a user's JWT, which the server has verified.
fn user_name(jwt: &str) -> Option<String> {
    let claims = BASE64URL_NOPAD.decode(jwt.split('.').nth(1)?.as_bytes());
    let claims: Value = serde_json::from_slice(&claims.ok()?).ok()?;
    let name = claims["name"].as_str().filter(|name| !name.is_empty());
    name.map(str::to_owned)
}
