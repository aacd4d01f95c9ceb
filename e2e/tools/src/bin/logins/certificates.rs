//! The mode in which client certificates are mapped to users.

use std::path::Path;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;

use crate::Outcome;
use crate::case::{Case, Credentials, Mode};
use crate::configured::{SECRET, user, user_states};
use crate::jwt::merged;

type Authority = CertifiedIssuer<'static, KeyPair>;

pub fn mode(dir: &Path) -> Outcome<Mode> {
    let (trusted, foreign) = (authority("trusted")?, authority("foreign")?);
    let key = KeyPair::generate()?;
    let files = ["ca.pem", "cert.pem", "key.pem"].map(|name| dir.join(name));
    std::fs::write(&files[0], trusted.pem())?;
    std::fs::write(
        &files[1],
        named("localhost")?.signed_by(&key, &trusted)?.pem(),
    )?;
    std::fs::write(&files[2], key.serialize_pem())?;

    let mut roots = RootCertStore::empty();
    roots.add(trusted.der().clone())?;
    let builder =
        ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
    let over = |tls| Credentials {
        tls: Some(Arc::new(tls)),
        ..Credentials::default()
    };
    let issue = |params: CertificateParams, authority: &Authority| -> Outcome<Credentials> {
        let chain = vec![params.signed_by(&key, authority)?.der().clone()];
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        Ok(over(builder.clone().with_client_auth_cert(chain, key)?))
    };
    let valid = |name: &str| issue(named(name)?, &trusted);
    let claiming_bob = |credentials| Credentials {
        fields: json!({"user": "bob", "pass": SECRET}),
        ..credentials
    };
    let (mut expired, mut early) = (named("ann")?, named("ann")?);
    expired.not_after = date_time_ymd(2000, 1, 1);
    early.not_before = date_time_ymd(2100, 1, 1);

    let mut users = vec![
        json!({"user": "ann"}),
        json!({"user": "CN=cat"}),
        user("bob"),
    ];
    let mut clients = vec![
        ("DNS name", valid("ann")?),
        ("distinguished name", valid("cat")?),
        (
            "missing",
            claiming_bob(over(builder.clone().with_no_client_auth())),
        ),
        ("unknown name", claiming_bob(valid("eve")?)),
        ("no password", valid("bob")?),
        ("password", claiming_bob(valid("bob")?)),
        ("password of another user", claiming_bob(valid("ann")?)),
        ("expired", issue(expired, &trusted)?),
        ("not yet valid", issue(early, &trusted)?),
        ("wrong signer", issue(named("ann")?, &foreign)?),
    ];
    for (at, (name, state)) in user_states().into_iter().enumerate() {
        let user = format!("user{at}");
        users.push(merged(json!({"user": user}), &state));
        clients.push((name, valid(&user)?));
    }
    let config = json!({
        "authorization": {"users": users},
        "tls": {
            "ca_file": files[0], "cert_file": files[1], "key_file": files[2],
            "verify_and_map": true, "timeout": 30,
        },
    });
    let peer = valid("ann")?;
    let cases = clients
        .into_iter()
        .map(|(name, client)| Case::new(name, client, &peer));
    Ok(Mode::new("TLS map", config, cases.collect()))
}

fn named(name: &str) -> Outcome<CertificateParams> {
    let mut params = CertificateParams::new([name.to_owned()])?;
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

fn authority(name: &str) -> Outcome<Authority> {
    let mut params = named(name)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    Ok(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?)
}
