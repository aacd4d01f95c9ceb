//! Certificates and JWTs, made without the broker's own code.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use nkeys::KeyPair;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa};
use serde_json::{Value, json};

/// A CA whose files are in one directory.
pub struct Authority {
    dir: PathBuf,
    issuer: CertifiedIssuer<'static, rcgen::KeyPair>,
}

impl Authority {
    pub fn new(dir: &Path) -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "CA");
        let key = rcgen::KeyPair::generate().expect("a key");
        let issuer = CertifiedIssuer::self_signed(params, key).expect("a CA");
        std::fs::write(dir.join("ca.pem"), issuer.pem()).expect("it can be written");
        let dir = dir.to_owned();
        Authority { dir, issuer }
    }

    /// Writes a certificate for `name` and 127.0.0.1. Returns the options of a `tls` block that name the files.
    pub fn issue(&self, stem: &str, name: &str) -> String {
        let params = CertificateParams::new([name.to_owned(), "127.0.0.1".to_owned()]);
        let key = rcgen::KeyPair::generate().expect("a key");
        let certificate = params.expect("valid names").signed_by(&key, &self.issuer);
        let write = |extension: &str, pem: String| {
            let file = self.dir.join(stem).with_extension(extension);
            std::fs::write(&file, pem).expect("it can be written");
            file
        };
        format!(
            "cert_file: {:?}, key_file: {:?}, ca_file: {:?}",
            write("pem", certificate.expect("a certificate").pem()),
            write("key", key.serialize_pem()),
            self.dir.join("ca.pem")
        )
    }
}

/// An operator with one account.
pub struct Operator {
    key: KeyPair,
    account: KeyPair,
}

impl Operator {
    pub fn new() -> Operator {
        Operator {
            key: KeyPair::new_operator(),
            account: KeyPair::new_account(),
        }
    }

    pub fn config(&self) -> String {
        let limits = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1, "leaf": -1});
        let account = json!({"type": "account", "limits": limits});
        format!(
            "accounts {{}}\noperator: {:?}\nresolver: MEMORY\nresolver_preload {{ {}: {:?} }}\n",
            jwt(&self.key, &self.key, json!({"type": "operator"})),
            self.account.public_key(),
            jwt(&self.key, &self.account, account)
        )
    }

    /// The credentials file of a new user.
    pub fn credentials(&self) -> String {
        credentials(&self.account)
    }
}

/// The credentials file of a new user of an account.
pub fn credentials(account: &KeyPair) -> String {
    let user = KeyPair::new_user();
    let claims = json!({"type": "user", "subs": -1, "data": -1, "payload": -1});
    format!(
        "-----BEGIN NATS USER JWT-----\n{}\n------END NATS USER JWT------\n\n\
         -----BEGIN USER NKEY SEED-----\n{}\n------END USER NKEY SEED------\n",
        jwt(account, &user, claims),
        user.seed().expect("it has a seed")
    )
}

pub fn jwt(issuer: &KeyPair, subject: &KeyPair, nats: Value) -> String {
    jwt_at(1, issuer, subject, nats)
}

pub fn jwt_at(issued_at_s: i64, issuer: &KeyPair, subject: &KeyPair, nats: Value) -> String {
    jwt_with_claims(issuer, subject, nats, json!({"iat": issued_at_s}))
}

/// The same with standard claims of the caller's, such as `iat` and `exp`.
pub fn jwt_with_claims(
    issuer: &KeyPair,
    subject: &KeyPair,
    mut nats: Value,
    mut claims: Value,
) -> String {
    nats["version"] = json!(2);
    let header = json!({"typ": "JWT", "alg": "ed25519-nkey"});
    claims["iss"] = json!(issuer.public_key());
    claims["sub"] = json!(subject.public_key());
    claims["nats"] = nats;
    let signed = [header, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = issuer.sign(signed.as_bytes()).expect("it has a seed");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}
