//! What must hold between `leafnodes`, `gateway`, `default_js_domain` and the rest of the options.

use std::collections::BTreeSet;

use super::leafnodes::GLOBAL_ACCOUNT;
use super::{Options, scheme_of};
use crate::nkey::is_account_key;

const SYSTEM_ACCOUNT: &str = "$SYS";

impl Options {
    pub(super) fn gateway_is_complete(&self) -> Result<(), String> {
        let gateway = &self.gateway;
        let name = match (&gateway.name, gateway.port) {
            (None, None) => return Ok(()),
            (None, Some(_)) => return Err("gateway has no name".into()),
            (Some(name), None) => {
                return Err(format!(
                    "gateway {name:?} has no port specified (select -1 for random port)"
                ));
            }
            (Some(name), Some(_)) => name,
        };
        if self.cluster.name.as_ref().is_some_and(|own| own != name) {
            return Err("cluster name conflicts between cluster and gateway definitions".into());
        }
        for (index, remote) in gateway.remotes.iter().enumerate() {
            if remote.name.is_empty() {
                return Err(format!("gateway in the list {index} has no name"));
            }
            if remote.urls.is_empty() {
                return Err(format!("gateway {:?} has no URL", remote.name));
            }
        }
        Ok(())
    }

    pub(super) fn remotes_are_complete(&self) -> Result<(), String> {
        for remote in self.leafnodes.enabled_remotes() {
            let is_websocket = |url: &String| matches!(scheme_of(url).as_str(), "ws" | "wss");
            let kinds: BTreeSet<bool> = remote.urls.iter().map(is_websocket).collect();
            match kinds.len() {
                0 => return Err(format!("leafnode remote has no URL: {}", remote.name())),
                1 => {}
                _ => {
                    return Err(format!(
                        "remote leaf node configuration cannot have a mix of websocket and \
                         non-websocket urls: {}",
                        remote.name()
                    ));
                }
            }
            // A hub takes leafnodes with one cluster name for one site, and unnamed clusters share a default.
            if self.cluster.port.is_some() && self.cluster.name.is_none() {
                return Err(
                    "a cluster with leafnode remotes requires `cluster.name` to be set".into(),
                );
            }
            // A standalone leafnode uses its server name as its cluster name.
            let is_standalone = self.cluster.name.is_none() && self.cluster.port.is_none();
            if is_standalone && self.server_name.as_deref() == Some("_") {
                return Err("cluster name \"_\" is reserved".into());
            }
        }
        Ok(())
    }

    pub(super) fn leafnode_accounts_exist(&self) -> Result<(), String> {
        if self.has_account_jwts() {
            return self.leafnode_accounts_are_keys();
        }
        let authorization = &self.leafnodes.authorization;
        let of_users = authorization.users.iter().flat_map(|user| &user.account);
        let accepted = authorization.account.iter().chain(of_users);
        let remotes = self.leafnodes.remotes.iter();
        let mut named = accepted
            .map(|account| (account, "authorization"))
            .chain(remotes.map(|remote| (&remote.account, "remote")));
        match named.find(|(account, _)| !self.has_account(account)) {
            Some((account, place)) => Err(format!(
                "cannot find local account {account:?} specified in leafnode {place}"
            )),
            None => Ok(()),
        }
    }

    fn leafnode_accounts_are_keys(&self) -> Result<(), String> {
        let leafnodes = &self.leafnodes;
        if !leafnodes.authorization.users.is_empty() {
            return Err("operator mode does not allow specifying users in leafnode config".into());
        }
        let mut remotes = leafnodes.remotes.iter();
        if let Some(remote) = remotes.find(|remote| !is_account_key(&remote.account)) {
            return Err(format!(
                "operator mode requires account nkeys in remotes: set `account` to an account's \
                 public key in the remote with {}",
                remote.name()
            ));
        }
        match &leafnodes.authorization.account {
            Some(account) if leafnodes.port.is_some() && !is_account_key(account) => {
                Err("operator mode and non account nkeys are incompatible".into())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn default_domains_apply(&self) -> Result<(), String> {
        let system_account = self.system_account.as_deref().unwrap_or(SYSTEM_ACCOUNT);
        for (name, domain) in &self.default_jetstream_domain {
            let account = self.accounts.iter().find(|account| account.name == *name);
            let has_jetstream = account.is_some_and(|account| account.jetstream.is_some());
            if self.has_account_jwts() && !is_account_key(name) {
                return Err(format!(
                    "default_js_domain contains account name {name:?}, which is not a valid public account nkey"
                ));
            }
            if !self.has_account_jwts() && !self.has_account(name) {
                return Err(format!(
                    "in non operator mode, `default_js_domain` references non existing account {name:?}"
                ));
            }
            if name == system_account {
                return Err(format!(
                    "system account {name:?} can not be in default_js_domain"
                ));
            }
            if domain.is_empty() {
                continue;
            }
            if has_jetstream {
                return Err(format!(
                    "default_js_domain contains account name {name:?} with enabled JetStream"
                ));
            }
            if !subject::is_valid_subscribe(format!("$JS.{domain}.API.>").as_bytes()) {
                return Err(format!(
                    "default_js_domain contains account {name:?} with invalid domain name {domain:?}"
                ));
            }
        }
        Ok(())
    }

    fn has_account(&self, name: &str) -> bool {
        let has_default_system = self.system_account.is_none() && !self.no_system_account;
        name == GLOBAL_ACCOUNT
            || (name == SYSTEM_ACCOUNT && has_default_system)
            || self.accounts.iter().any(|account| account.name == name)
    }
}
