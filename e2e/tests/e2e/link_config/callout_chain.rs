//! The certificates that an auth callout service is shown.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use e2e::free_port;
use e2e::raw::Client;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};

use super::credentials::Authority;
use super::{RELOADED, Site, listener, reload, remote};

fn params(name: &str, is_ca: IsCa) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = is_ca;
    params
}

#[tokio::test]
async fn the_verified_chain_ends_at_the_ca_and_omits_unrelated_certificates() {
    let (site, port) = (Site::new(), free_port());
    let (key, ca) = (
        || KeyPair::generate().unwrap(),
        |name| params(name, IsCa::Ca(BasicConstraints::Unconstrained)),
    );
    let root = CertifiedIssuer::self_signed(ca("root"), key()).unwrap();
    let unrelated = CertifiedIssuer::self_signed(ca("unrelated"), key()).unwrap();
    let middle = CertifiedIssuer::signed_by(ca("middle"), key(), &root).unwrap();
    let own_key = key();
    let own = params("edge", IsCa::NoCa).signed_by(&own_key, &middle);
    let own = own.unwrap();
    let write = |name: &str, text: String| {
        let file = site.0.path().join(name);
        std::fs::write(&file, text).unwrap();
        file
    };

    let files = Authority::new(site.0.path()).issue("hub", "hub.test");
    let config = |trusted: &str| {
        format!(
            "accounts {{ AUTH {{ users: [{{user: auth, password: p}}] }} }}\n\
             authorization {{ timeout: 60, auth_callout {{ issuer: {}, account: AUTH, auth_users: [auth] }} }}\n{}",
            nkeys::KeyPair::new_from_raw(nkeys::KeyPairType::Account, [1; 32])
                .unwrap()
                .public_key(),
            listener(
                port,
                &format!("tls {{ {files}, verify: true, timeout: 60 {trusted} }}")
            ),
        )
    };
    let mut hub = site.broker("hub", &config("")).await;
    let roots = write("roots.pem", unrelated.pem() + &root.pem());
    reload(
        &mut hub,
        &config(&format!(", ca_file: {roots:?}")),
        RELOADED,
    )
    .await;
    let service = Client::connect(hub.setup.client_port, "auth").await;
    service.send("SUB $SYS.REQ.USER.AUTH 1\r\n").await;

    let tls = format!(
        "tls {{ cert_file: {:?}, key_file: {:?}, ca_file: {:?}, timeout: 60 }}",
        write("edge.pem", own.pem() + &unrelated.pem() + &middle.pem()),
        write("edge.key", own_key.serialize_pem()),
        site.0.path().join("ca.pem"),
    );
    let url = format!("tls://127.0.0.1:{port}");
    let _edge = site.broker("edge", &remote(&url, &tls)).await;
    let request = service.message("the request", |_| true).await;
    let token = String::from_utf8_lossy(&request.payload);
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap());
    let claims: Value = serde_json::from_slice(&claims.unwrap()).unwrap();
    assert_eq!(
        claims["nats"]["client_tls"]["verified_chains"],
        json!([[own.pem(), middle.pem(), root.pem()]])
    );
}
