//! The URL of a store.

use std::io;

const FORMS: &str =
    "s3://bucket/prefix, gs://bucket/prefix, az://container@account/prefix or file:///directory";

#[derive(Debug, PartialEq, Eq)]
pub enum Location<'a> {
    Directory(&'a str),
    Bucket {
        service: Service<'a>,
        name: &'a str,
        prefix: &'a str,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service<'a> {
    S3,
    Google,
    /// Without an account, `AZURE_STORAGE_ACCOUNT_NAME` names it.
    Azure {
        account: Option<&'a str>,
    },
}

impl<'a> Location<'a> {
    pub fn parse(url: &'a str) -> io::Result<Location<'a>> {
        Location::try_parse(url).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("invalid URL {url:?}: expected {FORMS}"),
            )
        })
    }

    fn try_parse(url: &'a str) -> Option<Location<'a>> {
        let (scheme, rest) = url.split_once("://")?;
        let (authority, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let (service, name) = match (scheme, authority.split_once('@')) {
            ("file", _) => return Some(Location::Directory(rest)),
            ("s3", None) => (Service::S3, authority),
            ("gs", None) => (Service::Google, authority),
            ("az", None) => (Service::Azure { account: None }, authority),
            // The account becomes part of a host name.
            ("az", Some((container, account))) if is_name(account, "") => (
                Service::Azure {
                    account: Some(account),
                },
                container,
            ),
            _ => return None,
        };
        is_name(name, "-._").then_some(Location::Bucket {
            service,
            name,
            prefix,
        })
    }
}

fn is_name(text: &str, punctuation: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}
