//! A certificate authority and one certificate for 127.0.0.1.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::lab::Lab;

/// The options of a `tls` block with a new authority. The certificate's subject is `CN=<name>`.
pub fn issue(lab: &Lab, name: &str) -> String {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let certificate = params.signed_by(&key, &ca).unwrap();
    format!(
        "cert_file: {:?}, key_file: {:?}, ca_file: {:?}, timeout: 10",
        lab.write(&format!("{name}.crt"), &certificate.pem()),
        lab.write(&format!("{name}.key"), &key.serialize_pem()),
        lab.write(&format!("{name}.ca"), &ca.pem()),
    )
}
