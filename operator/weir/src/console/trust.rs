//! Whether a Cluster's client listener has TLS, and who signs its certificate.

use api::cluster::{ClientListener, Endpoints};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;

/// The entry with the client listener's CAs, in the Secret from which brokers read their certificates.
const AUTHORITIES_KEY: &str = "client-ca.crt";

/// The endpoints say what the brokers run. The spec can differ, because a change may wait for approval or a restart.
pub fn is_encrypted(endpoints: Option<&Endpoints>, listener: &ClientListener) -> bool {
    endpoints.map_or(!listener.plaintext, |it| it.client.starts_with("tls:"))
}

/// The CAs from the Cluster's own Secret, if the caller may read it. Unlike a User's, it exists for every Cluster with TLS.
pub async fn authorities(secrets: &Api<Secret>, cluster: &str) -> Option<String> {
    let secret = secrets.get(&format!("{cluster}-certificates")).await;
    authorities_in(secret.ok()?)
}

fn authorities_in(secret: Secret) -> Option<String> {
    let entry = secret.data?.remove(AUTHORITIES_KEY)?;
    let text = String::from_utf8(entry.0).ok();
    text.filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    #[test]
    fn the_endpoints_decide_and_tls_is_the_default() {
        for (url, plaintext, expected) in [
            (None, false, true),
            (None, true, false),
            (Some("tls://main.shop.svc:4222"), false, true),
            (Some("tls://main.shop.svc:4222"), true, true),
            (Some("nats://main.shop.svc:4222"), false, false),
            (Some("nats://main.shop.svc:4222"), true, false),
        ] {
            let endpoints = url.map(|url| Endpoints {
                client: url.to_owned(),
                ..Endpoints::default()
            });
            let listener = ClientListener {
                plaintext,
                ..ClientListener::default()
            };
            let found = is_encrypted(endpoints.as_ref(), &listener);
            assert_eq!(found, expected, "{url:?}, plaintext: {plaintext}");
        }
    }

    #[test]
    fn only_the_authorities_of_the_client_listener_are_trusted() {
        for (key, text, expected) in [
            ("client-ca.crt", "bundle", Some("bundle")),
            ("client-ca.crt", "", None),
            ("mqtt-ca.crt", "bundle", None),
        ] {
            let secret = Secret {
                data: Some([(key.to_owned(), ByteString(text.into()))].into()),
                ..Secret::default()
            };
            assert_eq!(authorities_in(secret).as_deref(), expected, "{key}");
        }
    }
}
