use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, SanType,
};
use rustls::CertificateError;
use settings::options::CertificatePair;
use tempfile::TempDir;

use super::*;

/// A self-signed certificate in files, and its DER.
fn certificate(dir: &TempDir, name: &str, params: CertificateParams) -> (CertificatePair, Vec<u8>) {
    let key = KeyPair::generate().unwrap();
    let signed = params.self_signed(&key).unwrap();
    let file = |end: &str| -> PathBuf { dir.path().join(format!("{name}.{end}")) };
    std::fs::write(file("pem"), signed.pem()).unwrap();
    std::fs::write(file("key"), key.serialize_pem()).unwrap();
    let pair = CertificatePair {
        cert_file: file("pem"),
        key_file: file("key"),
    };
    (pair, signed.der().to_vec())
}

fn host(name: &str) -> CertificateParams {
    CertificateParams::new(vec![name.to_owned()]).unwrap()
}

#[test]
fn the_certificate_is_selected_by_sni() {
    let dir = tempfile::tempdir().unwrap();
    let (one, first) = certificate(&dir, "one", host("one.example"));
    let (two, second) = certificate(&dir, "two", host("*.two.example"));
    let tls = Tls {
        certificates: vec![one, two],
        ..Tls::default()
    };
    let resolver = CertificateResolver::read(&tls, &aws_lc_rs::default_provider()).unwrap();
    assert_eq!(resolver.leaf_for(Some("one.example")), first);
    assert_eq!(resolver.leaf_for(Some("a.two.example")), second);
    assert_eq!(resolver.leaf_for(Some("three.example")), first);
    assert_eq!(resolver.leaf_for(None), first);
    server(&tls).unwrap();
}

#[test]
fn not_after_is_the_earliest_expiry() {
    let dir = tempfile::tempdir().unwrap();
    let until = |name: &str, year| {
        let mut params = host(name);
        params.not_after = rcgen::date_time_ymd(year, 1, 2);
        certificate(&dir, name, params).0
    };
    let tls = Tls {
        certificates: vec![until("one.example", 2040), until("two.example", 2031)],
        ..Tls::default()
    };
    let end = not_after(&tls).unwrap();
    let since = end.duration_since(std::time::SystemTime::UNIX_EPOCH);
    // 2 January 2031, midnight.
    assert_eq!(since.unwrap().as_secs(), 1_925_078_400);
    assert_eq!(not_after(&Tls::default()), None);
}

#[test]
fn a_mismatched_key_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let (one, _) = certificate(&dir, "one", host("one.example"));
    let (two, _) = certificate(&dir, "two", host("two.example"));
    let tls = Tls {
        cert_file: Some(one.cert_file),
        key_file: Some(two.key_file),
        ..Tls::default()
    };
    let error = server(&tls).unwrap_err();
    assert!(format!("{error:#}").contains("two.key"), "{error:#}");
}

#[test]
fn configured_ciphers_and_curves_are_used() {
    let tls = Tls {
        cipher_suites: vec!["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384".to_owned()],
        curve_preferences: vec!["CurveP384".to_owned(), "X25519".to_owned()],
        ..Tls::default()
    };
    let provider = provider(&tls).unwrap();
    let tls12: Vec<_> = provider
        .cipher_suites
        .iter()
        .filter(|suite| suite.tls13().is_none())
        .map(|suite| suite.suite().as_str())
        .collect();
    assert_eq!(tls12, [Some("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384")]);
    // The cheapest suite that is strong enough.
    let first = super::provider(&Tls::default()).unwrap().cipher_suites[0];
    assert_eq!(first.suite().as_str(), Some("TLS13_AES_128_GCM_SHA256"));
    let groups: Vec<_> = provider
        .kx_groups
        .iter()
        .map(|group| group.name())
        .collect();
    assert_eq!(groups, [NamedGroup::secp384r1, NamedGroup::X25519]);
    let mut options = Options {
        tls: Some(tls),
        ..Options::default()
    };
    assert!(unsupported_algorithm_warnings(&options).is_empty());
    let none = Tls {
        cipher_suites: vec!["TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA".to_owned()],
        curve_preferences: vec!["SecP384r1MLKEM1024".to_owned()],
        ..Tls::default()
    };
    assert!(super::provider(&none).is_err());
    options.tls = Some(none);
    assert_eq!(unsupported_algorithm_warnings(&options).len(), 2);
}

#[test]
fn certificate_names_are_in_user_lookup_order() {
    let dir = tempfile::tempdir().unwrap();
    let mut params = host("derek.example");
    let more = [
        SanType::Rfc822Name("derek@example.com".try_into().unwrap()),
        SanType::URI("spiffe://example.com/derek".try_into().unwrap()),
    ];
    params.subject_alt_names.extend(more);
    params.distinguished_name = DistinguishedName::new();
    for (kind, value) in [
        (DnType::OrganizationName, "Synadia, Inc."),
        (DnType::CommonName, "derek"),
    ] {
        params.distinguished_name.push(kind, value);
    }
    let (_, der) = certificate(&dir, "derek", params);
    let expected = [
        "derek@example.com",
        "derek.example",
        "spiffe://example.com/derek",
        "CN=derek,O=Synadia\\, Inc.",
    ];
    assert_eq!(names(&der), expected);
    let subject = subject(&der).unwrap();
    let expected = identity::DistinguishedName::parse("O=Synadia\\, Inc., CN=derek").unwrap();
    assert!(subject.has_parts_of(&expected));
    assert!(names(b"no certificate").is_empty());
}

#[test]
fn dns_names_and_wildcards_match_hosts() {
    let dir = tempfile::tempdir().unwrap();
    let mut params = host("a.example");
    let wildcard = SanType::DnsName("*.b.example".try_into().unwrap());
    params.subject_alt_names.push(wildcard);
    let (_, der) = certificate(&dir, "server", params);
    for covered in ["a.example", "A.Example", "n1.b.example"] {
        assert!(is_for_host(&der, covered), "{covered}");
    }
    for other in ["example", "b.example", "n1.n2.b.example", "a.example.com"] {
        assert!(!is_for_host(&der, other), "{other}");
    }
    assert!(!is_for_host(b"no certificate", "a.example"));
}

#[test]
fn pinned_keys_need_verification() {
    let dir = tempfile::tempdir().unwrap();
    let (pair, _) = certificate(&dir, "one", host("one.example"));
    let mut tls = Tls {
        ca_file: Some(pair.cert_file.clone()),
        certificates: vec![pair],
        pinned_certs: ["00".repeat(32)].into(),
        ..Tls::default()
    };
    assert!(server(&tls).is_err());
    tls.verify = true;
    server(&tls).unwrap();
}

#[tokio::test]
async fn servers_use_mutual_tls_regardless_of_the_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let (pair, _) = certificate(&dir, "one", host("one.example"));
    let with = Tls {
        ca_file: Some(pair.cert_file.clone()),
        certificates: vec![pair],
        ..Tls::default()
    };
    let without = Tls {
        certificates: Vec::new(),
        ..with.clone()
    };
    assert!(handshake_succeeds(&with, &with, "one.example").await);
    assert!(!handshake_succeeds(&with, &without, "one.example").await);
}

#[tokio::test]
async fn a_trusted_self_signed_ca_is_accepted_as_a_leaf() {
    let dir = tempfile::tempdir().unwrap();
    let server = |name: &str| {
        let mut params = host("one.example");
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let (pair, _) = certificate(&dir, name, params);
        Tls {
            ca_file: Some(pair.cert_file.clone()),
            certificates: vec![pair],
            ..Tls::default()
        }
    };
    let one = server("one");
    assert!(handshake_succeeds(&one, &one, "one.example").await);
    assert!(!handshake_succeeds(&one, &one, "two.example").await);
    let untrusted = Tls {
        ca_file: one.ca_file.clone(),
        ..server("stranger")
    };
    assert!(!handshake_succeeds(&one, &untrusted, "one.example").await);
    assert!(!handshake_succeeds(&untrusted, &one, "one.example").await);
}

/// A configuration with a CA-issued certificate for `one.example` and this key usage.
fn issued(dir: &TempDir, purpose: ExtendedKeyUsagePurpose, is_ca: IsCa) -> Tls {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let (authority_files, _) = certificate(dir, "authority", authority.clone());
    let key = std::fs::read_to_string(&authority_files.key_file).unwrap();
    let issuer = Issuer::new(authority, KeyPair::from_pem(&key).unwrap());
    let mut params = host("one.example");
    params.distinguished_name.push(DnType::CommonName, "one");
    params.extended_key_usages = vec![purpose];
    params.is_ca = is_ca;
    let key = KeyPair::generate().unwrap();
    let pair = CertificatePair {
        cert_file: dir.path().join("issued.pem"),
        key_file: dir.path().join("issued.key"),
    };
    std::fs::write(
        &pair.cert_file,
        params.signed_by(&key, &issuer).unwrap().pem(),
    )
    .unwrap();
    std::fs::write(&pair.key_file, key.serialize_pem()).unwrap();
    Tls {
        ca_file: Some(authority_files.cert_file),
        certificates: vec![pair],
        ..Tls::default()
    }
}

#[test]
fn a_ca_with_a_trusted_name_and_another_key_is_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let tls = Tls {
        verify: true,
        ..issued(
            &dir,
            ExtendedKeyUsagePurpose::ClientAuth,
            IsCa::ExplicitNoCa,
        )
    };
    let verifier = client_verifier(&tls, &provider(&tls).unwrap())
        .unwrap()
        .unwrap();
    for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ED25519] {
        let key = KeyPair::generate_for(algorithm).unwrap();
        let same_name_ca = Issuer::new(CertificateParams::default(), key);
        let presented = host("one.example")
            .signed_by(&KeyPair::generate().unwrap(), &same_name_ca)
            .unwrap();
        let result = verifier.verify_client_cert(presented.der(), &[], UnixTime::now());
        assert_eq!(result.unwrap_err(), CertificateError::UnknownIssuer.into());
    }
}

#[tokio::test]
async fn any_extended_key_usage_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let any = issued(&dir, ExtendedKeyUsagePurpose::Any, IsCa::ExplicitNoCa);
    assert!(handshake_succeeds(&any, &any, "one.example").await);
    assert!(!handshake_succeeds(&any, &any, "two.example").await);
    let other_dir = tempfile::tempdir().unwrap();
    let untrusted = Tls {
        ca_file: any.ca_file.clone(),
        ..issued(&other_dir, ExtendedKeyUsagePurpose::Any, IsCa::ExplicitNoCa)
    };
    assert!(!handshake_succeeds(&any, &untrusted, "one.example").await);
    let signing = issued(
        &dir,
        ExtendedKeyUsagePurpose::CodeSigning,
        IsCa::ExplicitNoCa,
    );
    assert!(!handshake_succeeds(&signing, &signing, "one.example").await);
}

#[test]
fn a_ca_certificate_used_as_a_leaf_gets_an_actionable_error() {
    let dir = tempfile::tempdir().unwrap();
    let ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let tls = issued(&dir, ExtendedKeyUsagePurpose::ClientAuth, ca);
    let tls = Tls {
        verify: true,
        ..tls
    };
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = client_verifier(&tls, &provider).unwrap().unwrap();
    let presented = certificates(&tls.certificates[0].cert_file).unwrap();
    let refused = verifier.verify_client_cert(&presented[0], &[], UnixTime::now());
    let Err(rustls::Error::InvalidCertificate(CertificateError::Other(reason))) = refused else {
        panic!("{refused:?}");
    };
    assert!(reason.to_string().contains("issue one with CA:FALSE"));
}

#[tokio::test]
async fn a_server_dialled_by_address_may_present_a_trusted_name() {
    let dir = tempfile::tempdir().unwrap();
    let (pair, _) = certificate(&dir, "one", host("one.example"));
    let tls = Tls {
        ca_file: Some(pair.cert_file.clone()),
        certificates: vec![pair],
        ..Tls::default()
    };
    let dialling = |host: &str| between_servers(&tls, &["10.0.0.1".into(), host.into()]).unwrap();
    assert!(is_accepted(&tls, dialling("one.example"), "10.0.0.2").await);
    assert!(!is_accepted(&tls, dialling("two.example"), "10.0.0.2").await);
    // The fallback names do not apply to a server dialled by name.
    assert!(!is_accepted(&tls, dialling("one.example"), "two.example").await);
}

#[test]
fn a_server_starts_without_a_certificate() {
    for_clients(&Tls::default(), &Registry::new(&Options::default())).unwrap();
    for_servers(&Tls::default()).unwrap();
}

/// Whether two servers accept each other.
async fn handshake_succeeds(accepts: &Tls, dials: &Tls, name: &'static str) -> bool {
    is_accepted(accepts, client(dials).unwrap(), name).await
}

async fn is_accepted(accepts: &Tls, dials: Arc<ClientConfig>, name: &'static str) -> bool {
    let (server_io, client_io) = tokio::io::duplex(64 * 1024);
    let acceptor = tokio_rustls::TlsAcceptor::from(for_servers(accepts).unwrap());
    let connector = tokio_rustls::TlsConnector::from(dials);
    let name = ServerName::try_from(name).unwrap();
    let (accepted, _) = tokio::join!(
        acceptor.accept(server_io),
        connector.connect(name, client_io)
    );
    accepted.is_ok()
}

#[tokio::test]
async fn an_optional_certificate_is_verified_if_it_is_presented() {
    let dir = tempfile::tempdir().unwrap();
    let (own, _) = certificate(&dir, "one", host("one.example"));
    let (other, _) = certificate(&dir, "two", host("two.example"));
    let with = |certificates: Vec<CertificatePair>| Tls {
        ca_file: Some(own.cert_file.clone()),
        certificates,
        verify_optional: true,
        ..Tls::default()
    };
    let acceptor = tokio_rustls::TlsAcceptor::from(server(&with(vec![own.clone()])).unwrap());
    for (presented, expected) in [
        (None, true),
        (Some(own.clone()), true),
        (Some(other), false),
    ] {
        let (server_io, client_io) = tokio::io::duplex(64 * 1024);
        let connector =
            tokio_rustls::TlsConnector::from(client(&with(Vec::from_iter(presented))).unwrap());
        let name = ServerName::try_from("one.example").unwrap();
        let (accepted, _) = tokio::join!(
            acceptor.accept(server_io),
            connector.connect(name, client_io)
        );
        assert_eq!(accepted.is_ok(), expected);
    }
}
