//! The lifecycle of a User's Secret.

use api::user::{ExtraKey, SecretEntry};
use reconcile::{Entry, KeyStore, KeyStoreError, Secret};

use super::*;
use crate::secrets::{ConnectionDetails, Secrets};

pub(super) const WEB: &str = "/api/v1/namespaces/shop/secrets/web";
const OTHER: &str = "/api/v1/namespaces/shop/secrets/other";

pub(super) fn secrets(kubernetes: &Kubernetes) -> Secrets {
    Secrets::new(kubernetes.client(), "shop", "weir")
}

fn connection_details() -> ConnectionDetails {
    ConnectionDetails {
        url: "nats://weir.shop.svc:4222".to_owned(),
        authorities: None,
        mqtt_url: Some("mqtt://weir-mqtt.shop.svc:1883".to_owned()),
        mqtt_authorities: None,
        leafnode_authorities: None,
    }
}

fn user(document: &Value) -> User {
    serde_json::from_value(document.clone()).expect("a user")
}

fn creds() -> Entry {
    Entry::UserCreds {
        namespace: "shop".to_owned(),
        name: "web".to_owned(),
    }
}

pub(super) fn web(spec: &str) -> Value {
    document(
        "User",
        "web",
        &format!("accountRef: {{name: shop}}\n{spec}"),
    )
}

/// Stores a User's credentials as a reconciliation does.
pub(super) async fn save(
    kubernetes: &Kubernetes,
    document: &Value,
    text: &str,
) -> Result<(), KeyStoreError> {
    let secrets = secrets(kubernetes);
    let secret = secrets
        .of_user(&user(document), &connection_details())
        .await;
    let secret = secret.expect("it answers");
    secret.save(&creds(), &Secret::new(text)).await
}

/// Updates the Secret to match its template, and returns the credentials that are then read.
pub(super) async fn tidy(
    kubernetes: &Kubernetes,
    document: &Value,
) -> Result<Option<Secret>, KeyStoreError> {
    let secrets = secrets(kubernetes);
    let secret = secrets
        .of_user(&user(document), &connection_details())
        .await;
    let secret = secret.expect("it answers");
    secret.tidy().await.expect("it is in order");
    secret.load(&creds()).await
}

#[tokio::test]
async fn a_foreign_secret_is_never_touched() {
    let kubernetes = Kubernetes::default();
    let foreign = json!({
        "metadata": {"name": "web", "resourceVersion": "1"},
        "data": {"user.creds": "dGhlaXJz"},
    });
    kubernetes.put(WEB, foreign);
    // An account's Secret is not touched either, although the operator writes it too.
    let keys = json!({
        "metadata": {
            "name": "other", "resourceVersion": "1",
            "labels": {"app.kubernetes.io/managed-by": "weir-operator"},
        },
    });
    kubernetes.put(OTHER, keys);
    for spec in ["", "secretTemplate: {name: other}"] {
        let error = tidy(&kubernetes, &web(spec)).await;
        let error = error.expect_err("it is somebody else's");
        assert!(matches!(error, KeyStoreError::Taken(_)), "{error}");
        let secrets = secrets(&kubernetes);
        let secret = secrets
            .of_user(&user(&web(spec)), &connection_details())
            .await;
        let secret = secret.expect("it answers");
        secret.remove_all().await.expect("nothing of ours");
    }
    assert_eq!(kubernetes.writes(), Vec::<String>::new());
}

#[tokio::test]
async fn credentials_include_the_url_and_are_written_once() {
    let kubernetes = Kubernetes::default();
    let plain = web("");
    save(&kubernetes, &plain, "creds")
        .await
        .expect("it is saved");
    for _ in 0..2 {
        let kept = tidy(&kubernetes, &plain).await.expect("it loads");
        assert_eq!(kept, Some(Secret::new("creds")));
    }
    assert_eq!(kubernetes.writes(), [format!("PATCH {WEB}")]);
    let secret = kubernetes.get(WEB).expect("it exists");
    let url = "bmF0czovL3dlaXIuc2hvcC5zdmM6NDIyMg==";
    assert_eq!(secret["data"]["url"], url);
    assert_eq!(secret["metadata"]["ownerReferences"][0]["name"], "web");
}

#[tokio::test]
async fn a_secret_follows_its_template() {
    let kubernetes = Kubernetes::default();
    save(&kubernetes, &web(""), "creds")
        .await
        .expect("it is saved");
    let template = "secretTemplate:\n  labels: {team: shop}\n  annotations: {note: n}\n  \
                    extraKeys: [{key: NATS_URL, from: url}, {key: CA, from: ca.crt}]";
    let extra = user(&web(template))
        .spec
        .secret_template
        .expect("a template");
    let first = ExtraKey {
        key: "NATS_URL".to_owned(),
        from: SecretEntry::Url,
    };
    assert_eq!(extra.extra_keys[0], first);
    tidy(&kubernetes, &web(template)).await.expect("it loads");
    let secret = kubernetes.get(WEB).expect("it exists");
    assert_eq!(secret["metadata"]["labels"]["team"], "shop");
    assert_eq!(secret["metadata"]["annotations"]["note"], "n");
    assert_eq!(secret["data"]["NATS_URL"], secret["data"]["url"]);
    assert_eq!(secret["data"].get("CA"), None);
    // Only the entries that were removed from the template disappear.
    tidy(&kubernetes, &web("")).await.expect("it loads");
    let secret = kubernetes.get(WEB).expect("it exists");
    assert_eq!(secret["metadata"]["labels"].get("team"), None);
    assert_eq!(secret["data"].get("NATS_URL"), None);
    assert_eq!(secret["data"]["user.creds"], "Y3JlZHM=");
}

#[tokio::test]
async fn only_a_user_for_devices_gets_what_they_need() {
    use identity::nkey::{KeyPair, Kind};

    let account = KeyPair::from_entropy(Kind::Account, [1; 32]);
    let key = KeyPair::from_entropy(Kind::User, [2; 32]);
    let data = async |spec: &str, tags: &[&str]| {
        let mut claims = identity::jwt::UserClaims::new(&key.public_key());
        claims.tags = tags.iter().map(|tag| (*tag).to_owned()).collect();
        let jwt = claims.encode(&account, 0).expect("it is signed");
        let creds = identity::Creds {
            jwt,
            key: key.clone(),
        }
        .to_text();
        let kubernetes = Kubernetes::default();
        save(&kubernetes, &web(spec), &creds)
            .await
            .expect("it is saved");
        kubernetes.get(WEB).expect("it exists")["data"].take()
    };
    let plain = data("", &[]).await;
    assert!(
        plain
            .as_object()
            .expect("entries")
            .keys()
            .eq(["url", "user.creds"]),
        "{plain}"
    );
    let spec = "authMethod: Password\nsecretTemplate: {extraKeys: [{key: PASS, from: password}]}";
    let device = data(spec, &["weir-password"]).await;
    let encoded = |text: String| json!(k8s_openapi::ByteString(text.into_bytes()));
    assert_eq!(device["username"], encoded(account.public_key()));
    assert_eq!(device["password"], encoded(key.seed()));
    assert_eq!(device["PASS"], device["password"]);
    assert_eq!(
        device["mqtt-url"],
        encoded(connection_details().mqtt_url.expect("a URL"))
    );
}

#[tokio::test]
async fn a_secret_names_only_a_private_inbox_prefix_that_is_granted() {
    for (grant, prefix) in [
        ("_INBOX_user.web.>", Some("_INBOX_user.web")),
        ("_INBOX_user.*.>", None),
        ("_INBOX_user.>", None),
        ("_INBOX.web.>", None),
    ] {
        let kubernetes = Kubernetes::default();
        let spec = format!("permissions: {{subscribe: {{allow: [news, '{grant}']}}}}");
        save(&kubernetes, &web(&spec), "creds")
            .await
            .expect("it is saved");
        let secret = kubernetes.get(WEB).expect("it exists");
        let expected = prefix.map(|text| k8s_openapi::ByteString(text.as_bytes().to_vec()));
        assert_eq!(secret["data"]["inbox-prefix"], json!(expected), "{grant}");
    }
}

#[tokio::test]
async fn another_name_moves_the_secret() {
    let kubernetes = Kubernetes::default();
    save(&kubernetes, &web(""), "creds")
        .await
        .expect("it is saved");
    kubernetes.writes();
    let mut renamed = web("secretTemplate: {name: other, type: weir.dev/user}");
    renamed["status"] = json!({"credentials": "web"});
    for _ in 0..2 {
        let kept = tidy(&kubernetes, &renamed).await.expect("it loads");
        assert_eq!(kept, Some(Secret::new("creds")));
    }
    let moved = [format!("PATCH {OTHER}"), format!("DELETE {WEB}")];
    assert_eq!(kubernetes.writes(), moved);
    let secret = kubernetes.get(OTHER).expect("it exists");
    assert_eq!(secret["type"], "weir.dev/user");
}

#[tokio::test]
async fn credentials_stay_where_they_are_while_their_new_place_is_taken() {
    let kubernetes = Kubernetes::default();
    save(&kubernetes, &web(""), "creds")
        .await
        .expect("it is saved");
    let foreign = json!({"metadata": {"name": "other", "resourceVersion": "1"}});
    kubernetes.put(OTHER, foreign.clone());
    let mut renamed = web("secretTemplate: {name: other}");
    renamed["status"] = json!({"credentials": "web"});
    let error = tidy(&kubernetes, &renamed).await;
    error.expect_err("it is somebody else's");
    assert!(kubernetes.get(WEB).is_some());
    assert_eq!(kubernetes.get(OTHER), Some(foreign));
}

#[tokio::test]
async fn a_new_ca_reaches_users_as_soon_as_the_cluster_reports_it() {
    let kubernetes = Kubernetes::default();
    let context = kubernetes.context();
    let roots = reconcile::Roots::load(&secrets(&kubernetes), &context.environment).await;
    roots.expect("keys are made");
    let sites = Sites::new(kubernetes.client(), context.environment.clone());
    let mut interests = Vec::new();
    for revision in ["1", "2"] {
        let made = rcgen::generate_simple_self_signed(["weir".to_owned()]).expect("a certificate");
        let pem = k8s_openapi::ByteString(made.cert.pem().into_bytes());
        let mounted = json!({"metadata": {}, "data": {"client.crt": pem, "client-ca.crt": pem}});
        kubernetes.put("/api/v1/namespaces/shop/secrets/weir-certificates", mounted);
        let cluster = json!({
            "metadata": {"name": "weir", "namespace": "shop"},
            "spec": {"listeners": {"client": {"tls": {"managed": true}}}},
            "status": {
                "endpoints": {"client": "tls://weir.shop.svc:4222"},
                "certificates": [{"listener": "client", "revision": revision}],
            },
        });
        let cluster = serde_json::from_value(cluster).expect("a Cluster");
        interests.push(crate::topology::clusters::interest(&cluster));
        let (view, owner) = (ClusterView::of(&cluster), OwnerId::new("here"));
        let site = sites.cluster(&view, &owner).await.expect("a site");
        assert_eq!(site.connection_details.authorities, Some(made.cert.pem()));
    }
    assert_ne!(interests[0], interests[1]);
}
