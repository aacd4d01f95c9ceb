//! Reads an object whose name a user gave.

use kube::Api;

/// As [`Api::get_opt`], except that a name that no object can have, such as `hub/creds`, is that of a missing one.
pub async fn get_named<K>(api: &Api<K>, name: &str) -> kube::Result<Option<K>>
where
    K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    match api.get_opt(name).await {
        Err(kube::Error::BuildRequest(_)) => Ok(None),
        found => found,
    }
}
