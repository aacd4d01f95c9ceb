//! Keeps credentials out of messages.

/// A URL, valid or not, without its credentials.
pub fn redacted_url(url: &str) -> String {
    let Some((before, host)) = url.rsplit_once('@') else {
        return url.to_owned();
    };
    let scheme = before.find("://").map_or("", |at| &before[..at + 3]);
    format!("{scheme}[REDACTED]@{host}")
}
