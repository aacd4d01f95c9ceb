//! `logins`: usernames, tokens and keys that stand for users of accounts in operator mode.

use super::Reader;
use crate::nkey;
use crate::options::{Login, LoginProof};
use crate::value::{Entry, Node};

impl Reader<'_> {
    pub fn logins(&mut self, entry: &Entry) -> Option<Vec<Login>> {
        let mut logins: Vec<Login> = Vec::new();
        for node in self.array(entry)? {
            let Some(login) = self.login_alias(node) else {
                continue;
            };
            let is_same = |other: &Login| match (&other.proof, &login.proof) {
                (LoginProof::Password { user: a, .. }, LoginProof::Password { user: b, .. }) => {
                    a == b
                }
                (a, b) => a == b,
            };
            if logins.iter().any(is_same) {
                self.problem(&node.position, "duplicate login");
            }
            logins.push(login);
        }
        Some(logins)
    }

    fn login_alias(&mut self, node: &Node) -> Option<Login> {
        let (mut name, mut password, mut token, mut key) = (None, None, None, None);
        let (mut account, mut user, mut is_anonymous) = (None, None, false);
        for entry in &self.map_node("logins", node)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "user" => name = self.text(entry)?,
                "password" => password = self.text(entry)?,
                "token" => token = self.text(entry)?,
                "nkey" => key = Some(self.key(entry, nkey::Kind::User, "user nkey")?),
                "anonymous" => is_anonymous = self.boolean(entry)?,
                "account" => {
                    account = Some(self.key(entry, nkey::Kind::Account, "account nkey")?)
                }
                "as" => user = Some(self.key(entry, nkey::Kind::User, "user nkey")?),
                _ => self.unknown(entry),
            }
        }
        let proof = match (name, password, token, key, is_anonymous) {
            (Some(user), Some(password), None, None, false) => {
                Some(LoginProof::Password { user, password })
            }
            (None, None, Some(token), None, false) => Some(LoginProof::Token(token)),
            (None, None, None, Some(key), false) => Some(LoginProof::Nkey(key)),
            (None, None, None, None, true) => Some(LoginProof::Anonymous),
            _ => None,
        };
        let (Some(proof), Some(account), Some(user)) = (proof, account, user) else {
            let reason = "a login requires account, as, and exactly one of: user with password, token, nkey, anonymous";
            self.problem(&node.position, reason);
            return None;
        };
        Some(Login {
            proof,
            account,
            user,
        })
    }
}
