//! Converts a Cluster's `logins` to broker configuration. Pure.
//!
//! A User's keys come from its stored credentials, whose seed proves that their author may act as that user.
//! A tenant can therefore redirect a login that was assigned to it only to a user whose password it already has.

use api::cluster::Login;
use api::{ResourceId, SecretKeyRef};
use identity::nkey::{KeyPair, Kind};
use serde_json::{Value, json};

use crate::{Password, Secret};

const SECRET_BYTES_MAX: usize = 1024;

/// A stored value, or the reason why it is unavailable.
pub type Stored = Result<Secret, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Logins {
    /// The `logins` option, with its newline, if any entry is usable.
    pub statement: Option<Secret>,
    /// A message for each entry that is omitted.
    pub problems: Vec<String>,
}

impl Logins {
    /// `namespace` is the Cluster's. `creds` gives a User's credentials file.
    pub fn resolve(
        logins: &[Login],
        namespace: &str,
        secret: impl Fn(&SecretKeyRef) -> Stored,
        creds: impl Fn(&ResourceId) -> Stored,
    ) -> Logins {
        let (mut entries, mut problems, mut taken) = (Vec::new(), Vec::new(), Vec::new());
        for (index, login) in logins.iter().enumerate() {
            let mut entry = || -> Result<Value, String> {
                let mut entry = presented(login, &secret)?;
                // Reserve the identity even if the rest of the entry fails, so that a later entry never matches these clients.
                if taken.contains(&entry) {
                    return Err("repeats an earlier entry; remove one of them".to_owned());
                }
                taken.push(entry.clone());
                if let Some(reference) = &login.password_secret_ref {
                    entry["password"] = usable(reference, &secret)?;
                }
                let user = login.user(namespace);
                let (account, key) = keys(&creds(&user)?)
                    .ok_or_else(|| format!("{user} needs authMethod: Password"))?;
                (entry["account"], entry["as"]) = (account.into(), key.into());
                Ok(entry)
            };
            match entry() {
                Ok(entry) => entries.push(entry),
                Err(problem) => problems.push(format!("logins[{index}]: {problem}")),
            }
        }
        let statement = (!entries.is_empty())
            .then(|| Secret::new(format!("logins: {}\n", Value::from(entries))));
        Logins {
            statement,
            problems,
        }
    }
}

/// The part of an entry that identifies its clients: a username, a token, an NKey or anonymous access.
fn presented(login: &Login, secret: &impl Fn(&SecretKeyRef) -> Stored) -> Result<Value, String> {
    match (&login.username, &login.token_secret_ref, &login.nkey) {
        (Some(name), ..) if name.contains(char::is_control) => {
            Err("username has a control character".to_owned())
        }
        (Some(name), ..) => Ok(json!({"user": name})),
        (_, Some(reference), _) => Ok(json!({"token": usable(reference, secret)?})),
        (.., Some(key)) if Kind::User.is_public_key(key) => Ok(json!({"nkey": key})),
        (.., Some(_)) => Err("nkey is not a valid user public key".to_owned()),
        _ if login.anonymous => Ok(json!({"anonymous": true})),
        _ => Err("says nothing that a client presents".to_owned()),
    }
}

fn usable(
    reference: &SecretKeyRef,
    secret: &impl Fn(&SecretKeyRef) -> Stored,
) -> Result<Value, String> {
    let stored = secret(reference)?;
    let text = stored.line();
    if text.is_empty() || text.len() > SECRET_BYTES_MAX || text.contains(char::is_control) {
        let SecretKeyRef { name, key } = reference;
        return Err(format!(
            "key {key} of Secret {name} must be one line of 1 to {SECRET_BYTES_MAX} bytes"
        ));
    }
    Ok(text.into())
}

/// The public keys of the account and of the user.
fn keys(creds: &Secret) -> Option<(String, String)> {
    let Password { username, password } = Password::of(creds.expose())?;
    let user = KeyPair::from_seed(password.expose()).ok()?.public_key();
    (Kind::Account.is_public_key(&username) && Kind::User.is_public_key(&user))
        .then_some((username, user))
}
