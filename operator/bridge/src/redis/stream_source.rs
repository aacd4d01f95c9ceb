//! Reads a Redis stream as a consumer of a group.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use async_trait::async_trait;
use bridge_spec::{BridgeId, RedisStreamSource, Start, StartPosition};
use bytes::Bytes;
use redis::RedisResult;
use redis::aio::MultiplexedConnection;
use tokio::task::JoinHandle;

use super::{DEFAULT_PAYLOAD_FIELD, connect, script};
use crate::endpoint::{BATCH_BYTES, POLL, Source, nonce};
use crate::message::{CONTENT_TYPE, Cause, Headers, Message, State, copy, header};
use crate::nats::headers::encode_name;
use crate::position::Position;
use crate::secrets::Secrets;

/// Redis serves nobody else while a script runs.
const MAX_ENTRIES: usize = 4096;

/// Joins the group and returns the bridge's consumer. Its name ends in a nonce, which is lost with the group, so a
/// recreated stream is another log. Arguments: group, start ID, name prefix, nonce.
const JOIN: &str = r"
local created = redis.pcall('XGROUP', 'CREATE', KEYS[1], ARGV[1], ARGV[2], 'MKSTREAM')
if created.err and not created.err:find('BUSYGROUP') then return created end
for _, consumer in ipairs(redis.call('XINFO', 'CONSUMERS', KEYS[1], ARGV[1])) do
  if consumer[2]:sub(1, #ARGV[3]) == ARGV[3] then return consumer[2] end
end
redis.call('XGROUP', 'CREATECONSUMER', KEYS[1], ARGV[1], ARGV[3] .. ARGV[4])
return ARGV[3] .. ARGV[4]";

/// Reads up to a count and a size, which XREADGROUP cannot limit. Pending entries come first: another instance may have
/// read them. With no entries it also returns the stream's last ID. Arguments: group, consumer, last ID, count, bytes.
const READ: &str = r"
local entries, bytes, after = {}, 0, ARGV[3]
while #entries < tonumber(ARGV[4]) and bytes < tonumber(ARGV[5]) do
  local reply = redis.call('XREADGROUP', 'GROUP', ARGV[1], ARGV[2], 'COUNT', 16, 'STREAMS', KEYS[1], after)
  local read = reply and reply[1][2] or {}
  for _, entry in ipairs(read) do
    entries[#entries + 1] = entry
    for _, text in ipairs(entry[2] or {}) do bytes = bytes + #text end
  end
  if after ~= '>' then after = #read > 0 and read[#read][1] or '>' elseif #read == 0 then break end
end
local last = #entries == 0 and redis.call('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 1)[1]
return {entries, last and last[1] or '0-0'}";

/// The fields are missing if the entry was deleted while pending.
type Entry = (String, Option<Vec<Vec<u8>>>);

/// Entries or, without any, the stream's last ID.
type Read = (Vec<Entry>, String);

pub struct StreamSource {
    connection: MultiplexedConnection,
    key: String,
    group: String,
    consumer: String,
    log: Arc<str>,
    payload_field: String,
    last_id: String,
    /// Redis reads the next batch, and takes the last acknowledgement, while the sink works.
    reading: Option<JoinHandle<RedisResult<Read>>>,
    acknowledging: Option<JoinHandle<RedisResult<()>>>,
}

impl StreamSource {
    pub async fn open(
        id: &BridgeId,
        spec: &RedisStreamSource,
        start: &Start,
        secrets: &Secrets,
    ) -> Result<StreamSource> {
        let mut connection = connect(&spec.server, secrets).await?;
        let group = spec.group.clone().unwrap_or_else(|| id.group());
        let after = match start.unix_millis() {
            Some(millis) if millis > 0 => format!("{}-{}", millis - 1, u64::MAX),
            _ if start.position == Some(StartPosition::Latest) => "$".to_owned(),
            _ => "0".to_owned(),
        };
        let prefix = format!("{id}@");
        let joining = script(JOIN, &[&spec.key])
            .arg(&group)
            .arg(after)
            .arg(&prefix)
            .arg(nonce())
            .clone();
        let consumer: String = joining.query_async(&mut connection).await?;
        let epoch = consumer.strip_prefix(&prefix).unwrap_or_default();
        Ok(StreamSource {
            connection,
            key: spec.key.clone(),
            group,
            log: encode_name(epoch.as_bytes()).into(),
            consumer,
            payload_field: spec
                .payload_field
                .as_deref()
                .unwrap_or(DEFAULT_PAYLOAD_FIELD)
                .to_owned(),
            last_id: "0".to_owned(),
            reading: None,
            acknowledging: None,
        })
    }

    fn start_reading(&self) -> JoinHandle<RedisResult<Read>> {
        let (mut command, mut connection) = (script(READ, &[&self.key]), self.connection.clone());
        command.arg((
            &self.group,
            &self.consumer,
            &self.last_id,
            MAX_ENTRIES,
            BATCH_BYTES,
        ));
        tokio::spawn(async move { command.query_async(&mut connection).await })
    }

    async fn read(&mut self) -> Result<Read> {
        let reading = self.reading.take().unwrap_or_else(|| self.start_reading());
        reading
            .await?
            .with_context(|| format!("Redis stream {}", self.key))
    }

    fn message(&self, (id, fields): Entry) -> Result<Message> {
        let (millis, sequence) = id.split_once('-').context("an entry has no ID")?;
        let offset =
            (u128::from(millis.parse::<u64>()?) << 64) | u128::from(sequence.parse::<u64>()?);
        let mut message = Message {
            subject: copy(&self.key),
            notation: Some(|message, at| {
                format!(
                    "{}:{}",
                    String::from_utf8_lossy(&message.subject),
                    entry_id(at)
                )
            }),
            position: Some(Position {
                log: self.log.clone(),
                offset,
                time: 0,
            }),
            ..Message::default()
        };
        let Some(fields) = fields else {
            tracing::warn!(
                "entry {id} was trimmed or deleted before the bridge had acknowledged it"
            );
            message.state = State::Skipped;
            return Ok(message);
        };
        let mut fields = fields.into_iter().map(Bytes::from);
        message.headers = std::iter::from_fn(|| fields.next().zip(fields.next())).collect();
        if let Some(index) = message
            .headers
            .iter()
            .position(|(name, _)| *name == self.payload_field)
        {
            message.payload = Some(message.headers.remove(index).1);
        } else if let Some(object) = json_object(&message.headers) {
            message.payload = Some(object.into());
            message.headers = vec![header(CONTENT_TYPE, "application/json")];
        } else {
            message.payload = Some(Bytes::new());
            let detail = format!(
                "it has no field {}, and its fields are binary or repeat",
                self.payload_field
            );
            message.refuse(Cause::Unmappable, detail);
        }
        Ok(message)
    }
}

fn entry_id(position: &Position) -> String {
    format!("{}-{}", position.offset >> 64, position.offset as u64)
}

fn json_object(fields: &Headers) -> Option<String> {
    let mut object = serde_json::Map::new();
    for (name, value) in fields {
        object.insert(
            str::from_utf8(name).ok()?.to_owned(),
            str::from_utf8(value).ok()?.into(),
        );
    }
    (object.len() == fields.len()).then(|| serde_json::Value::Object(object).to_string())
}

#[async_trait]
impl Source for StreamSource {
    async fn receive(&mut self) -> Result<Vec<Message>> {
        let (mut entries, newest) = self.read().await?;
        if entries.is_empty() {
            let mut waiting = redis::cmd("XREAD");
            waiting.arg((
                "COUNT",
                1,
                "BLOCK",
                POLL.as_millis() as u64,
                "STREAMS",
                &self.key,
                newest,
            ));
            waiting
                .exec_async(&mut self.connection)
                .await
                .with_context(|| format!("Redis stream {}", self.key))?;
            (entries, _) = self.read().await?;
        }
        if let Some((id, _)) = entries.last() {
            self.last_id.clone_from(id);
            self.reading = Some(self.start_reading());
            // Lets the command go out before the batch is converted.
            tokio::task::yield_now().await;
        }
        entries
            .into_iter()
            .map(|entry| self.message(entry))
            .collect()
    }

    async fn acknowledge(&mut self, messages: &mut [Message]) -> Result<()> {
        let mut command = redis::cmd("XACK");
        command.arg(&self.key).arg(&self.group);
        for position in messages
            .iter()
            .filter_map(|message| message.position.as_ref())
        {
            command.arg(entry_id(position));
        }
        let mut connection = self.connection.clone();
        let next = tokio::spawn(async move { command.exec_async(&mut connection).await });
        match self.acknowledging.replace(next) {
            Some(previous) => previous
                .await?
                .with_context(|| format!("Redis stream {}", self.key)),
            None => Ok(()),
        }
    }

    async fn probe(&mut self) -> Result<Option<u64>> {
        let query = redis::cmd("XINFO").arg("GROUPS").arg(&self.key).clone();
        let groups: Vec<HashMap<String, Option<String>>> = query
            .query_async(&mut self.connection)
            .await
            .with_context(|| format!("Redis stream {}", self.key))?;
        let own = groups.iter().find(|group| {
            group
                .get("name")
                .is_some_and(|name| name.as_ref() == Some(&self.group))
        });
        let count = |field: &str| own?.get(field)?.as_ref()?.parse::<u64>().ok();
        Ok(count("lag")
            .zip(count("pending"))
            .map(|(unread, pending)| unread + pending))
    }
}
