//! Checks that the options of `archive` fit together.

use super::Reader;
use crate::options::Archive;
use crate::value::Entry;

impl Reader<'_> {
    pub fn check_archive(&mut self, entry: &Entry, archive: &Archive) {
        if let Err(reason) = check(archive) {
            self.problem(&entry.position, reason);
        }
    }
}

fn check(archive: &Archive) -> Result<(), String> {
    let (scheme, rest) = archive.url.split_once("://").unwrap_or_default();
    let has_service_options = archive.endpoint.is_some()
        || archive.ca_file.is_some()
        || archive.region.is_some()
        || archive.access_key_id.is_some()
        || archive.secret_access_key.is_some();
    match scheme {
        "s3" | "gs" | "az" if !rest.is_empty() && !rest.starts_with('/') => {}
        "file" if rest.len() > 1 && rest.starts_with('/') && !has_service_options => return Ok(()),
        "file" if has_service_options => {
            return Err(
                "a file:// archive supports only url, after, max_cache and approve".to_owned(),
            );
        }
        _ => {
            let url = &archive.url;
            return Err(format!(
                "archive requires a url like s3://bucket/prefix, gs://bucket/prefix, az://container@account/prefix or \
                 file:///directory, got {url:?}"
            ));
        }
    }
    if archive.access_key_id.is_some() != archive.secret_access_key.is_some() {
        return Err("access_key_id and secret_access_key must be set together".to_owned());
    }
    let endpoint = archive.endpoint.as_deref().unwrap_or("https://");
    match endpoint.starts_with("https://") || endpoint.starts_with("http://") {
        true => Ok(()),
        false => Err(format!(
            "endpoint must be a URL like https://host:port, got {endpoint:?}"
        )),
    }
}
