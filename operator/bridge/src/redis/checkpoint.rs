//! The scripts that work on a sink's checkpoint. Keys: the stream and the checkpoint.
//!
//! Beside the position, the checkpoint has the stream's last ID and its count of added entries at that time. They show
//! whether the stream still has what the position says.

use redis::Cmd;

use super::group::PRELUDE;
use super::script;

/// What [`STATE`] and [`CLAIM`] return if the stream has none of the bridge's entries, and never had them.
pub const EMPTY: &str = "empty";
/// The stream has lost some of them.
pub const BEHIND: &str = "behind";
/// Only from [`CLAIM`]: the checkpoint was deleted, but the stream was not.
pub const UNKNOWN: &str = "unknown";

/// Without the permission for XINFO, only a missing stream is noticed. Redis counts added entries since version 7.
const FUNCTIONS: &str = r"
local function describe() return named(redis.pcall('XINFO', 'STREAM', KEYS[1])) end
local function remember_end()
  local stream = describe()
  if stream['last-generated-id'] then redis.call('HSET', KEYS[2], 'last', stream['last-generated-id']) end
  if stream['entries-added'] then redis.call('HSET', KEYS[2], 'added', stream['entries-added']) end
end
local function state()
  if redis.call('EXISTS', KEYS[1]) == 0 then return 'empty' end
  local stream = describe()
  local newest, count = stream['last-generated-id'], stream['entries-added']
  if newest == '0-0' then return 'empty' end
  local last, added = redis.call('HGET', KEYS[2], 'last'), redis.call('HGET', KEYS[2], 'added')
  if not (newest and last) then return 'intact' end
  if added and count then
    local has_all = count > 0 and count == stream['length']
    if has_all and before(last, stream['first-entry'][1]) then return 'empty' end
    if count < tonumber(added) or (has_all and #redis.call('XRANGE', KEYS[1], last, last) == 0) then return 'behind' end
  end
  return before(newest, last) and 'behind' or 'intact'
end
";

pub const STATE: &str = "return state()";

/// Fences earlier writers, and returns the state and the position. Arguments: the writer, and the position that
/// replaces a deleted one, or an empty string.
pub const CLAIM: &str = r"
local is_new = redis.call('HSET', KEYS[2], 'writer', ARGV[1]) == 1
local found = state()
if found == 'empty' then
  redis.call('HDEL', KEYS[2], 'position', 'last', 'added')
elseif is_new and ARGV[2] ~= '' then
  found = 'unknown'
  redis.call('HSET', KEYS[2], 'position', ARGV[2])
end
local position = redis.call('HGET', KEYS[2], 'position')
if position and (found == 'behind' or not redis.call('HGET', KEYS[2], 'last')) then remember_end() end
return {found, position}";

/// A transaction continues after a command has failed. So [`BEGIN`] and [`COMMIT`] enclose the entries, and the position
/// moves only if all were added.
pub const BEGIN: &str = "redis.call('HSET', KEYS[2], 'length', redis.call('XLEN', KEYS[1]))";

/// Arguments: the number of entries and the position.
pub const COMMIT: &str = r"
if redis.call('XLEN', KEYS[1]) - redis.call('HGET', KEYS[2], 'length') ~= tonumber(ARGV[1]) then
  return redis.error_reply('ERR not all entries were added')
end
redis.call('HSET', KEYS[2], 'position', ARGV[2])
if ARGV[1] ~= '0' then remember_end() end";

pub fn command(source: &str, stream: &str, checkpoint: &str) -> Cmd {
    script(
        &[PRELUDE, FUNCTIONS, source].concat(),
        &[stream, checkpoint],
    )
}
