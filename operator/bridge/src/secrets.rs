//! Reads Secrets each time they are needed, so that rotation needs no restart.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use bridge_spec::{Credentials, SecretKey};

/// The data of Secrets by name and key.
pub type SecretData = BTreeMap<String, BTreeMap<String, Vec<u8>>>;

#[derive(Default)]
pub struct Secrets {
    /// From the manifest.
    pub inline: SecretData,
    /// Holds `NAME/KEY`, as Kubernetes mounts them.
    pub directory: Option<PathBuf>,
}

pub struct Login {
    pub username: Option<String>,
    pub password: String,
}

impl Secrets {
    /// Without the line end or byte order mark that an editor or `echo` adds.
    pub fn optional(&self, name: &str, key: &str) -> Result<Option<String>> {
        let is_plain =
            |part: &str| !part.contains(['/', '\\']) && !part.starts_with("..") && part != ".";
        ensure!(
            is_plain(name) && is_plain(key),
            "{name:?} and {key:?} are not a Secret and a key"
        );
        let bytes = match (self.inline.get(name), &self.directory) {
            (Some(data), _) => data.get(key).cloned(),
            (None, Some(directory)) => match std::fs::read(directory.join(name).join(key)) {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                result => {
                    Some(result.with_context(|| format!("cannot read {key} of Secret {name}"))?)
                }
            },
            (None, None) => None,
        };
        let text = bytes.map(String::from_utf8).transpose().ok();
        let text = text.with_context(|| format!("{key} of Secret {name} is not UTF-8"))?;
        Ok(text.map(|text| {
            text.trim_start_matches('\u{feff}')
                .trim_end_matches(['\r', '\n'])
                .to_owned()
        }))
    }

    pub fn required(&self, name: &str, key: &str) -> Result<String> {
        let value = self.optional(name, key)?;
        value.with_context(|| format!("Secret {name} is missing, or has no key {key}"))
    }

    /// The lines of an entry that lists at least one value.
    pub fn lines(&self, entry: &SecretKey) -> Result<Vec<String>> {
        let text = self.required(&entry.name, &entry.key)?;
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let lines: Vec<String> = lines.map(str::to_owned).collect();
        ensure!(
            !lines.is_empty(),
            "{} of Secret {} is empty",
            entry.key,
            entry.name
        );
        Ok(lines)
    }

    pub fn login(&self, credentials: &Credentials) -> Result<Login> {
        let name = &credentials.secret_name;
        Ok(Login {
            password: self.required(
                name,
                credentials.password_key.as_deref().unwrap_or("password"),
            )?,
            username: self.optional(
                name,
                credentials.username_key.as_deref().unwrap_or("username"),
            )?,
        })
    }

    /// For systems that need both.
    pub fn username_and_password(&self, credentials: &Credentials) -> Result<(String, String)> {
        let key = credentials.username_key.as_deref().unwrap_or("username");
        let password = self.login(credentials)?.password;
        Ok((self.required(&credentials.secret_name, key)?, password))
    }
}
