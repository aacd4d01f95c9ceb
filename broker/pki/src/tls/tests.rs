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
    let made = params.self_signed(&key).unwrap();
    let file = |end: &str| -> PathBuf { dir.path().join(format!("{name}.{end}")) };
    std::fs::write(file("pem"), made.pem()).unwrap();
    std::fs::write(file("key"), key.serialize_pem()).unwrap();
    let pair = CertificatePair {
        cert_file: file("pem"),
        key_file: file("key"),
    };
    (pair, made.der().to_vec())
}

fn host(name: &str) -> CertificateParams {
    CertificateParams::new(vec![name.to_owned()]).unwrap()
}

#[test]
fn a_client_sees_the_certificate_of_the_name_it_asks_for() {
    let dir = tempfile::tempdir().unwrap();
    let (one, first) = certificate(&dir, "one", host("one.example"));
    let (two, second) = certificate(&dir, "two", host("*.two.example"));
    let tls = Tls {
        certificates: vec![one, two],
        ..Tls::default()
    };
    let choice = Choice::read(&tls, &aws_lc_rs::default_provider()).unwrap();
    assert_eq!(choice.shown(Some("one.example")), first);
    assert_eq!(choice.shown(Some("a.two.example")), second);
    assert_eq!(choice.shown(Some("three.example")), first);
    assert_eq!(choice.shown(None), first);
    server(&tls).unwrap();
}

#[test]
fn the_certificate_that_expires_first_counts() {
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
fn a_key_of_another_certificate_is_an_error() {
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
fn ciphers_and_curves_are_those_that_were_chosen() {
    let tls = Tls {
        cipher_suites: vec!["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384".to_owned()],
        curve_preferences: vec!["CurveP384".to_owned(), "X25519".to_owned()],
        ..Tls::default()
    };
    let provider = provider(&tls).unwrap();
    let older: Vec<_> = provider
        .cipher_suites
        .iter()
        .filter(|suite| suite.tls13().is_none())
        .map(|suite| suite.suite().as_str())
        .collect();
    assert_eq!(older, [Some("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384")]);
    // The cheapest that is good enough.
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
    assert!(without_effect(&options).is_empty());
    let none = Tls {
        cipher_suites: vec!["TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA".to_owned()],
        curve_preferences: vec!["SecP384r1MLKEM1024".to_owned()],
        ..Tls::default()
    };
    assert!(super::provider(&none).is_err());
    options.tls = Some(none);
    assert_eq!(without_effect(&options).len(), 2);
}

#[test]
fn names_of_a_certificate_come_in_the_order_in_which_users_are_looked_for() {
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
    let wanted = [
        "derek@example.com",
        "derek.example",
        "spiffe://example.com/derek",
        "CN=derek,O=Synadia\\, Inc.",
    ];
    assert_eq!(names(&der), wanted);
    let subject = subject(&der).unwrap();
    let wanted = identity::DistinguishedName::parse("O=Synadia\\, Inc., CN=derek").unwrap();
    assert!(subject.has_parts_of(&wanted));
    assert!(names(b"no certificate").is_empty());
}

#[test]
fn a_certificate_is_for_the_hosts_that_its_dns_names_cover() {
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
async fn servers_show_each_other_certificates_whatever_the_file_says() {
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
    assert!(is_let_in(&with, &with, "one.example").await);
    assert!(!is_let_in(&with, &without, "one.example").await);
}

#[tokio::test]
async fn a_trusted_certificate_may_be_its_own_authority() {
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
    assert!(is_let_in(&one, &one, "one.example").await);
    assert!(!is_let_in(&one, &one, "two.example").await);
    let stranger = Tls {
        ca_file: one.ca_file.clone(),
        ..server("stranger")
    };
    assert!(!is_let_in(&one, &stranger, "one.example").await);
    assert!(!is_let_in(&stranger, &one, "one.example").await);
}

/// Certificates that an authority issued for a purpose, to the host `one.example`.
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
        let namesake = Issuer::new(CertificateParams::default(), key);
        let shown = host("one.example")
            .signed_by(&KeyPair::generate().unwrap(), &namesake)
            .unwrap();
        let verdict = verifier.verify_client_cert(shown.der(), &[], UnixTime::now());
        assert_eq!(verdict.unwrap_err(), CertificateError::UnknownIssuer.into());
    }
}

#[tokio::test]
async fn a_certificate_may_be_for_any_purpose() {
    let dir = tempfile::tempdir().unwrap();
    let any = issued(&dir, ExtendedKeyUsagePurpose::Any, IsCa::ExplicitNoCa);
    assert!(is_let_in(&any, &any, "one.example").await);
    assert!(!is_let_in(&any, &any, "two.example").await);
    let elsewhere = tempfile::tempdir().unwrap();
    let stranger = Tls {
        ca_file: any.ca_file.clone(),
        ..issued(&elsewhere, ExtendedKeyUsagePurpose::Any, IsCa::ExplicitNoCa)
    };
    assert!(!is_let_in(&any, &stranger, "one.example").await);
    let signing = issued(
        &dir,
        ExtendedKeyUsagePurpose::CodeSigning,
        IsCa::ExplicitNoCa,
    );
    assert!(!is_let_in(&signing, &signing, "one.example").await);
}

#[test]
fn who_shows_the_certificate_of_an_authority_is_told_what_to_do() {
    let dir = tempfile::tempdir().unwrap();
    let ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let tls = issued(&dir, ExtendedKeyUsagePurpose::ClientAuth, ca);
    let tls = Tls {
        verify: true,
        ..tls
    };
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = client_verifier(&tls, &provider).unwrap().unwrap();
    let shown = certificates(&tls.certificates[0].cert_file).unwrap();
    let refused = verifier.verify_client_cert(&shown[0], &[], UnixTime::now());
    let Err(rustls::Error::InvalidCertificate(CertificateError::Other(reason))) = refused else {
        panic!("{refused:?}");
    };
    assert!(reason.to_string().contains("issue one with CA:FALSE"));
}

#[tokio::test]
async fn a_server_that_is_dialled_by_its_address_may_be_one_that_is_trusted_by_name() {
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
    // Another name is another server.
    assert!(!is_accepted(&tls, dialling("one.example"), "two.example").await);
}

#[test]
fn a_server_starts_without_a_certificate() {
    for_clients(&Tls::default(), &Registry::new(&Options::default())).unwrap();
    for_servers(&Tls::default()).unwrap();
}

/// Whether two servers accept each other.
async fn is_let_in(accepts: &Tls, dials: &Tls, name: &'static str) -> bool {
    is_accepted(accepts, client(dials).unwrap(), name).await
}

async fn is_accepted(accepts: &Tls, dials: Arc<ClientConfig>, name: &'static str) -> bool {
    let (here, there) = tokio::io::duplex(64 * 1024);
    let acceptor = tokio_rustls::TlsAcceptor::from(for_servers(accepts).unwrap());
    let connector = tokio_rustls::TlsConnector::from(dials);
    let name = ServerName::try_from(name).unwrap();
    let (accepted, _) = tokio::join!(acceptor.accept(here), connector.connect(name, there));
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
        let (here, there) = tokio::io::duplex(64 * 1024);
        let connector =
            tokio_rustls::TlsConnector::from(client(&with(Vec::from_iter(presented))).unwrap());
        let name = ServerName::try_from("one.example").unwrap();
        let (accepted, _) = tokio::join!(acceptor.accept(here), connector.connect(name, there));
        assert_eq!(accepted.is_ok(), expected);
    }
}
