//! The account hash placeholders of nats-server 2.15.4. Each is a whole token, and becomes a literal when the subject is loaded.

use sha2::{Digest, Sha256};

/// The account names whose hashes a subject may ask for.
#[derive(Debug, Clone, Copy)]
pub enum Scope<'a> {
    /// In a mapping or export of this account: `{{account-hash()}}`.
    Account(&'a str),
    /// In an import, also `{{account-hash-import()}}` for the exporter.
    Import { account: &'a str, from: &'a str },
    /// In a deny list of this account's remote. `{{account-hash-leaf-remote()}}` stays, in this spelling, for the link to resolve.
    Remote(&'a str),
}

/// Other tokens, such as `{{wildcard(1)}}`, are left as they are.
pub fn expand(subject: &str, scope: Scope<'_>) -> Result<String, String> {
    let tokens = subject.split('.').map(|token| {
        let Some((function, arguments)) = call(token) else {
            return Ok(token.to_owned());
        };
        let (Scope::Account(account) | Scope::Import { account, .. } | Scope::Remote(account)) =
            scope;
        let literal = match (function.as_str(), scope) {
            ("account-hash", _) => hash(account),
            ("account-hash-import", Scope::Import { from, .. }) => hash(from),
            ("account-hash-leaf-remote", Scope::Remote(_)) => format!("{{{{{function}()}}}}"),
            ("account-hash-import" | "account-hash-leaf-remote", _) => {
                return Err(format!("{token} is not available in {subject:?}"));
            }
            _ => return Ok(token.to_owned()),
        };
        match arguments.is_empty() {
            true => Ok(literal),
            false => Err(format!("{token} takes no arguments")),
        }
    });
    Ok(tokens.collect::<Result<Vec<_>, _>>()?.join("."))
}

fn call(token: &str) -> Option<(String, &str)> {
    let call = token.strip_prefix("{{")?.strip_suffix("}}")?.trim();
    let (function, arguments) = call.strip_suffix(')')?.split_once('(')?;
    Some((function.trim().to_ascii_lowercase(), arguments.trim()))
}

fn hash(name: &str) -> String {
    const LENGTH: usize = 8;
    const DIGITS: &str = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let digit = |byte: u8| DIGITS.chars().nth(usize::from(byte) % DIGITS.len());
    let bytes = Sha256::digest(name).into_iter().take(LENGTH);
    bytes.filter_map(digit).collect()
}
