//! `archive`, within `jetstream`.

use super::{Reader, set};
use crate::options::Archive;
use crate::value::Entry;

impl Reader<'_> {
    pub fn archive(&mut self, entry: &Entry) -> Option<Archive> {
        let map = self.map(entry)?;
        let mut archive = Archive::default();
        for entry in &map.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "url" => set(&mut archive.url, self.string(entry)),
                "after" => set(&mut archive.after, self.duration_string(entry)),
                "max_cache" => set(&mut archive.max_cache_bytes, self.nonzero_size(entry)),
                "approve" => set(&mut archive.approvals, self.strings(entry)),
                "endpoint" => set(&mut archive.endpoint, self.text(entry)),
                "region" => set(&mut archive.region, self.text(entry)),
                "access_key_id" => set(&mut archive.access_key_id, self.text(entry)),
                "secret_access_key" => set(&mut archive.secret_access_key, self.text(entry)),
                "ca_file" => set(&mut archive.ca_file, self.text(entry)),
                _ => self.unknown(entry),
            }
        }
        if let Err(reason) = check(&archive) {
            self.problem(&entry.position, reason);
            return None;
        }
        Some(archive)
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
