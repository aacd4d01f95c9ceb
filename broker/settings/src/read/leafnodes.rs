//! `leafnodes`, without its remotes.

use std::collections::BTreeSet;

use super::cluster::Linked;
use super::tls::Side;
use super::{Reader, set};
use crate::nkey;
use crate::options::{LeafAuthorization, LeafUser, Leafnodes};
use crate::value::{Entry, Node};

/// Older servers do not tell a hub their version.
const MIN_VERSION_LOWEST: [u64; 3] = [2, 8, 0];

impl Reader<'_> {
    pub fn leafnodes(&mut self, entry: &Entry, leafnodes: &mut Leafnodes) {
        let Some(map) = self.map(entry) else { return };
        for entry in &map.entries {
            let key = entry.key.to_ascii_lowercase();
            match key.as_str() {
                "listen" => self.address(entry, &mut leafnodes.host, &mut leafnodes.port),
                "port" => set(&mut leafnodes.port, self.port(entry)),
                "host" | "net" => set(&mut leafnodes.host, self.text(entry)),
                "authorization" => {
                    set(&mut leafnodes.authorization, self.leaf_authorization(entry))
                }
                "require_connection_type" => {
                    set(&mut leafnodes.require_connection_type, self.boolean(entry))
                }
                "remotes" => set(&mut leafnodes.remotes, self.leaf_remotes(entry)),
                "reconnect" | "reconnect_delay" | "reconnect_interval" => {
                    set(&mut leafnodes.reconnect, self.nonzero_duration(entry))
                }
                "dial_timeout" => set(&mut leafnodes.dial_timeout, self.nonzero_duration(entry)),
                "tls" => set(&mut leafnodes.tls, self.tls(entry, Side::Clients)),
                "leafnode_advertise" | "advertise" => {
                    set(&mut leafnodes.advertise, self.text(entry))
                }
                "no_advertise" => set(&mut leafnodes.no_advertise, self.boolean(entry)),
                "min_version" | "minimum_version" => {
                    leafnodes.min_version = self.leaf_min_version(entry);
                }
                "compression" => set(
                    &mut leafnodes.compression,
                    self.compression(entry, Linked::Leafnodes),
                ),
                "isolate_leafnode_interest" | "isolate" => {
                    set(&mut leafnodes.isolate, self.boolean(entry))
                }
                _ if self.link_timeouts(&key, entry, &mut leafnodes.timeouts) => {}
                _ => self.unknown(entry),
            }
        }
    }

    fn leaf_min_version(&mut self, entry: &Entry) -> Option<String> {
        let text = self.string(entry)?;
        let reason = match version(&text) {
            Some(version) if version >= MIN_VERSION_LOWEST => return Some(text),
            Some(_) => "the minimum version should be at least 2.8.0",
            None => "invalid leafnode's minimum version: invalid semver",
        };
        self.invalid(entry, reason)
    }

    fn leaf_authorization(&mut self, entry: &Entry) -> Option<LeafAuthorization> {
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
