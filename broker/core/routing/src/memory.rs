//! Estimates of the memory that connections and subscriptions take.

/// The account that is charged for routes, gateways and the broker's own caches. No real account has this name.
pub const SERVER_ACCOUNT: &str = "(server)";
/// The account that is charged for peers that have not logged in.
pub const ANONYMOUS_ACCOUNT: &str = "(anonymous)";

/// An idle socket, which the kernel charges to the cgroup.
pub const SOCKET_BYTES: u64 = 4 << 10;
/// An idle client: its task, session and socket.
pub(crate) const CONNECTION_BYTES: u64 = 2048 + SOCKET_BYTES;
/// A subscription and its entry in the index, and each level of the index that it may add.
const SUBSCRIPTION_BYTES: usize = 256;
const WILDCARD_TOKEN_BYTES: usize = 128;
/// A subscription's names are stored three times: in itself, in the index, and in the interest that links
/// announce or receive.
const NAME_COPIES: usize = 3;

/// The estimated memory of a subscription whose queue and sid together are `other_bytes` long.
pub(crate) fn subscription_bytes(filter: &[u8], other_bytes: usize) -> u64 {
    let text = filter.len() + other_bytes;
    let levels = match subject::is_literal(filter) {
        true => 0,
        false => subject::tokens(filter).count(),
    };
    (SUBSCRIPTION_BYTES + NAME_COPIES * text + levels * WILDCARD_TOKEN_BYTES) as u64
}
