//! Values in `leafnodes`, without its remotes.

use std::collections::BTreeSet;

use super::{Reader, set};
use crate::nkey;
use crate::options::{LeafAuthorization, LeafUser};
use crate::value::{Entry, Node};

/// Older servers do not tell a hub their version.
const MIN_VERSION_LOWEST: [u64; 3] = [2, 8, 0];

impl Reader<'_> {
    pub fn leaf_min_version(&mut self, entry: &Entry) -> Option<String> {
        let text = self.string(entry)?;
        let reason = match version(&text) {
            Some(version) if version >= MIN_VERSION_LOWEST => return Some(text),
            Some(_) => "the minimum version should be at least 2.8.0",
            None => "invalid leafnode's minimum version: invalid semver",
        };
        self.invalid(entry, reason)
    }

    pub fn leaf_authorization(&mut self, entry: &Entry) -> Option<LeafAuthorization> {
        let mut authorization = LeafAuthorization::default();
        for entry in &self.map(entry)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "user" | "username" => set(&mut authorization.user, self.text(entry)),
                "pass" | "password" => set(&mut authorization.password, self.text(entry)),
                "nkey" => authorization.nkey = self.key(entry, nkey::Kind::User, "nkey"),
                "timeout" => {
                    let timeout = self.authentication_timeout(entry);
                    set(&mut authorization.timeout, timeout);
                }
                "users" => {
                    let nodes = self.array(entry).unwrap_or_default().iter();
                    authorization.users = nodes.filter_map(|node| self.leaf_user(node)).collect();
                }
                "account" => set(&mut authorization.account, self.text(entry)),
                "proxy_required" => set(&mut authorization.proxy_required, self.boolean(entry)),
                _ => self.unknown(entry),
            }
        }
        if let Some(reason) = contradiction(&authorization) {
            self.problem(&entry.position, reason);
        }
        Some(authorization)
    }

    fn leaf_user(&mut self, node: &Node) -> Option<LeafUser> {
        let mut user = LeafUser::default();
        for entry in &self.map_node("users", node)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "user" | "username" => set(&mut user.user, self.string(entry)),
                "pass" | "password" => set(&mut user.password, self.string(entry)),
                "account" => set(&mut user.account, self.text(entry)),
                "proxy_required" => set(&mut user.proxy_required, self.boolean(entry)),
                _ => self.unknown(entry),
            }
        }
        Some(user)
    }
}

fn contradiction(authorization: &LeafAuthorization) -> Option<String> {
    if authorization.users.is_empty() {
        return None;
    }
    if authorization.user.is_some() {
        return Some("can not have a single user/pass and a users array".to_owned());
    }
    if authorization.nkey.is_some() {
        return Some("can not have a single nkey and a users array".to_owned());
    }
    let mut seen = BTreeSet::new();
    let mut names = authorization.users.iter().map(|user| &user.user);
    let duplicate = names.find(|name| !seen.insert(*name))?;
    Some(format!(
        "duplicate user {duplicate:?} detected in leafnode authorization"
    ))
}

/// The numbers of `2.10.0` or `2.10.0-beta`.
fn version(text: &str) -> Option<[u64; 3]> {
    let numbers = text.split(['-', '+']).next()?.split('.');
    let numbers: Option<Vec<u64>> = numbers.map(|number| number.parse().ok()).collect();
    numbers?.try_into().ok()
}
