//! `token_issuers`, and the `token` block of a user.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Reader, set};
use crate::options::{KeySource, TokenIssuer, TokenKeys, TokenSelector, is_key_url};
use crate::value::{Entry, Node};

const DEFAULT_REFRESH_INTERVAL: Duration = Duration::from_secs(300);
const DEFAULT_MAX_TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 3600);

impl Reader<'_> {
    pub fn token_issuers(&mut self, entry: &Entry) -> Option<Vec<TokenIssuer>> {
        let mut issuers: Vec<TokenIssuer> = Vec::new();
        for node in self.array(entry)? {
            let Some(new) = self.token_issuer(node) else {
                continue;
            };
            let is_same = |other: &TokenIssuer| {
                other.name == new.name
                    || (&other.issuer, &other.audience) == (&new.issuer, &new.audience)
            };
            if issuers.iter().any(is_same) {
                let reason =
                    "token issuer repeats the name, or the issuer and audience, of an earlier one";
                self.problem(&node.position, reason);
            }
            issuers.push(new);
        }
        Some(issuers)
    }

    fn token_issuer(&mut self, node: &Node) -> Option<TokenIssuer> {
        let (mut name, mut issuer, mut audience) = (None, None, None);
        let (mut sources, mut ca, mut cache_file) = (Vec::new(), None, None);
        let mut refresh_interval = DEFAULT_REFRESH_INTERVAL;
        let (mut max_token_lifetime, mut max_session_age) = (DEFAULT_MAX_TOKEN_LIFETIME, None);
        for entry in &self.map_node("token_issuers", node)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "name" => name = self.text(entry).flatten(),
                "issuer" => issuer = self.text(entry).flatten(),
                "audience" => audience = self.text(entry).flatten(),
                "jwks" => sources.extend(self.string(entry).map(KeySource::Inline)),
                "jwks_file" => sources.extend(self.path(entry).flatten().map(KeySource::File)),
                "jwks_url" => sources.extend(self.string(entry).map(KeySource::Url)),
                "ca" => ca = self.text(entry).flatten(),
                "ca_file" => ca = self.file_content(entry),
                "cache_file" => cache_file = self.path(entry).flatten(),
                "refresh_interval" => set(&mut refresh_interval, self.at_least_a_second(entry)),
                "max_token_lifetime" => set(&mut max_token_lifetime, self.at_least_a_second(entry)),
                "max_session_age" => max_session_age = self.at_least_a_second(entry),
                _ => self.unknown(entry),
            }
        }
        let (Some(name), Some(issuer), Some(audience)) = (name, issuer, audience) else {
            let reason = "a token issuer requires name, issuer and audience";
            self.problem(&node.position, reason);
            return None;
        };
        if sources.len() > 1 {
            let reason = "set at most one of jwks, jwks_file and jwks_url";
            self.problem(&node.position, reason);
        }
        let source = sources.pop();
        let source = source.unwrap_or_else(|| KeySource::Discovery(issuer.clone()));
        if let KeySource::Url(url) | KeySource::Discovery(url) = &source
            && !is_key_url(url)
        {
            let reason = format!(
                "the keys of token issuer {name:?} need an https URL without credentials; http works only on loopback"
            );
            self.problem(&node.position, reason);
        }
        Some(TokenIssuer {
            name,
            issuer,
            audience,
            keys: TokenKeys {
                source,
                ca,
                cache_file,
                refresh_interval,
            },
            max_token_lifetime,
            max_session_age,
        })
    }

    pub fn token_selector(&mut self, entry: &Entry) -> Option<TokenSelector> {
        let (mut issuer, mut claims) = (None, None);
        for entry in &self.map(entry)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "issuer" => issuer = self.text(entry).flatten(),
                "claims" => claims = self.claims(entry),
                _ => self.unknown(entry),
            }
        }
        let (Some(issuer), Some(claims)) = (issuer, claims) else {
            let reason = "a user's token requires an issuer and at least one claim";
            self.problem(&entry.position, reason);
            return None;
        };
        Some(TokenSelector { issuer, claims })
    }

    /// Unlike in other maps, an entry that was used as a variable counts: dropping a claim would admit more tokens.
    fn claims(&mut self, entry: &Entry) -> Option<BTreeMap<String, String>> {
        let entries = &self.map(entry)?.entries;
        let claims = entries
            .iter()
            .filter_map(|claim| Some((claim.key.clone(), self.string(claim)?)));
        (!entries.is_empty()).then(|| claims.collect())
    }

    fn at_least_a_second(&mut self, entry: &Entry) -> Option<Duration> {
        let duration = self.duration_string(entry)?;
        if duration.as_secs() == 0 {
            let reason = format!("{:?} must be at least 1s", entry.key);
            self.problem(&entry.value.position, reason);
        }
        Some(duration)
    }

    fn file_content(&mut self, entry: &Entry) -> Option<String> {
        let file = self.path(entry)??;
        let content = (self.source.read_file)(&file);
        let report = |error| {
            let reason = format!("can not read {}: {error}", file.display());
            self.problem(&entry.value.position, reason);
        };
        content.map_err(report).ok()
    }
}
