//! Appends to a Redis stream. One script adds a window and stores its position beside the stream, so both survive a
//! crash of Redis or neither does.

use anyhow::{Context, Result};
use async_trait::async_trait;
use bridge_spec::RedisStreamSink;
use redis::aio::MultiplexedConnection;

use super::{DEFAULT_PAYLOAD_FIELD, connect, script};
use crate::endpoint::{Sink, nonce};
use crate::message::{Cause, ESCAPED_HEADER_PREFIX, Message, pending};
use crate::position::{Position, Positions};
use crate::secrets::Secrets;

/// Redis serves nobody else while a script runs.
const WINDOW: usize = 2048;
/// A script can pass about 8,000 arguments to a command.
const MAX_FIELDS: usize = 3000;

/// Fences earlier writers and returns the position. Argument: the writer.
const CLAIM: &str = r"
redis.call('HSET', KEYS[1], 'writer', ARGV[1])
return redis.call('HGET', KEYS[1], 'position')";

/// Arguments: the writer, the position and the length limit, each possibly empty; then for each entry the number of its
/// names and values, and those.
const APPEND: &str = r"
if ARGV[1] ~= '' and redis.call('HGET', KEYS[2], 'writer') ~= ARGV[1] then
  return redis.error_reply('ERR another instance of the bridge has written, or the checkpoint was deleted')
end
local at = 4
while at <= #ARGV do
  local last = at + tonumber(ARGV[at])
  redis.call('XADD', KEYS[1], '*', unpack(ARGV, at + 1, last))
  at = last + 1
end
if ARGV[2] ~= '' then redis.call('HSET', KEYS[2], 'position', ARGV[2]) end
if ARGV[3] ~= '' then redis.call('XTRIM', KEYS[1], 'MAXLEN', '~', ARGV[3]) end";

pub struct StreamSink {
    connection: MultiplexedConnection,
    spec: RedisStreamSink,
    checkpoint: Option<Checkpoint>,
}

struct Checkpoint {
    key: String,
    writer: String,
    positions: Positions,
}

impl StreamSink {
    /// `name` is for the checkpoint of a bridge that has positions.
    pub async fn open(
        spec: &RedisStreamSink,
        name: Option<String>,
        secrets: &Secrets,
    ) -> Result<StreamSink> {
        let mut sink = StreamSink {
            connection: connect(&spec.server, secrets).await?,
            spec: spec.clone(),
            checkpoint: None,
        };
        sink.probe().await?;
        if let Some(name) = name {
            let (key, writer) = (format!("{}:{name}", spec.key), nonce());
            let stored: Option<String> = script(CLAIM, &[&key])
                .arg(&writer)
                .query_async(&mut sink.connection)
                .await?;
            let position = stored
                .as_deref()
                .map(serde_json::from_str::<Position>)
                .transpose();
            let positions = position
                .with_context(|| format!("{key} is corrupt"))?
                .into_iter()
                .collect();
            sink.checkpoint = Some(Checkpoint {
                key,
                writer,
                positions,
            });
        }
        Ok(sink)
    }
}

#[async_trait]
impl Sink for StreamSink {
    fn window(&self) -> usize {
        WINDOW
    }

    fn positions(&self) -> Option<&Positions> {
        self.checkpoint
            .as_ref()
            .map(|checkpoint| &checkpoint.positions)
    }

    async fn send(&mut self, messages: &mut [Message]) -> Result<()> {
        if let Some(message) =
            pending(messages).find(|message| message.outgoing.headers.len() > MAX_FIELDS)
        {
            message.refuse(
                Cause::TooLarge,
                format_args!("it has more than {MAX_FIELDS} headers"),
            );
            return Ok(());
        }
        let last = messages.last().and_then(|message| message.position.clone());
        let last = last.filter(|last| self.positions().is_some_and(|held| !held.covers(last)));
        let (checkpoint_key, writer) = self
            .checkpoint
            .as_ref()
            .map_or((&*self.spec.key, ""), |it| (&it.key, &it.writer));
        let mut command = script(APPEND, &[&self.spec.key, checkpoint_key]);
        command.arg(writer).arg(
            last.as_ref()
                .map(serde_json::to_string)
                .transpose()?
                .unwrap_or_default(),
        );
        command.arg(
            self.spec
                .max_length
                .map(|length| length.to_string())
                .unwrap_or_default(),
        );
        let payload_field = self
            .spec
            .payload_field
            .as_deref()
            .unwrap_or(DEFAULT_PAYLOAD_FIELD);
        for message in pending(messages) {
            let headers = &message.outgoing.headers;
            command
                .arg(2 + 2 * headers.len())
                .arg(payload_field)
                .arg(&message.body()[..]);
            for (name, value) in headers {
                if name == payload_field {
                    command.arg(format!("{ESCAPED_HEADER_PREFIX}{payload_field}"));
                } else {
                    command.arg(&name[..]);
                }
                command.arg(&value[..]);
            }
        }
        command
            .exec_async(&mut self.connection)
            .await
            .with_context(|| format!("Redis stream {}", self.spec.key))?;
        pending(messages).for_each(Message::confirm);
        if let (Some(checkpoint), Some(last)) = (&mut self.checkpoint, last) {
            checkpoint.positions.advance(&last);
        }
        Ok(())
    }

    async fn probe(&mut self) -> Result<()> {
        let length = redis::cmd("XLEN")
            .arg(&self.spec.key)
            .exec_async(&mut self.connection)
            .await;
        length.with_context(|| format!("Redis stream {}", self.spec.key))
    }
}
