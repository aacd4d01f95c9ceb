//! A certificate authority and OCSP responder for tests.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, SigningKey,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::message::{Status, der};

/// Two timestamps, each as `GeneralizedTime` and in Unix seconds.
pub const NOW: (&str, i64) = ("20260101000000Z", 1_767_225_600);
pub const LATER: (&str, i64) = ("20360101000000Z", 2_082_758_400);

/// `ecdsa-with-SHA256`.
const ALGORITHM: [u8; 12] = [
    0x30, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02,
];

pub struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    /// A delegated responder includes its certificate in its responses.
    is_delegate: bool,
}

/// A certificate with its key.
pub struct IssuedCertificate {
    pub der: Vec<u8>,
    pub pem: String,
    pub key_pem: String,
}

impl TestCa {
    pub fn new(name: &str) -> TestCa {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(
            params,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        TestCa {
            issuer: issuer.unwrap(),
            is_delegate: false,
        }
    }

    /// A delegated responder whose certificate this CA issued, with or without the OCSP signing
    /// usage.
    pub fn delegate(&self, may_sign: bool) -> TestCa {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, "delegate");
        params.extended_key_usages = match may_sign {
            true => vec![ExtendedKeyUsagePurpose::OcspSigning],
            false => vec![ExtendedKeyUsagePurpose::ServerAuth],
        };
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        TestCa {
            issuer: CertifiedIssuer::signed_by(params, key, &self.issuer).unwrap(),
            is_delegate: true,
        }
    }

    pub fn der(&self) -> &[u8] {
        self.issuer.der()
    }

    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    pub fn issue(
        &self,
        host: &str,
        responder: Option<&str>,
        must_staple: bool,
    ) -> IssuedCertificate {
        let mut params = CertificateParams::new(vec![host.to_owned()]).unwrap();
        if let Some(url) = responder {
            let method = der(0x06, &[0x2b, 6, 1, 5, 5, 7, 48, 1]);
            let access = [method, der(0x86, url.as_bytes())].concat();
            let access = der(0x30, &der(0x30, &access));
            let oid = [1, 3, 6, 1, 5, 5, 7, 1, 1];
            let extension = CustomExtension::from_oid_content(&oid, access);
            params.custom_extensions.push(extension);
        }
        if must_staple {
            let oid = [1, 3, 6, 1, 5, 5, 7, 1, 24];
            let features = der(0x30, &[2, 1, 5]);
            let extension = CustomExtension::from_oid_content(&oid, features);
            params.custom_extensions.push(extension);
        }
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        IssuedCertificate {
            der: certificate.der().to_vec(),
            pem: certificate.pem(),
            key_pem: key.serialize_pem(),
        }
    }

    /// A signed OCSP response for a certificate, with [`NOW`] as `thisUpdate`.
    pub fn response(
        &self,
        certificate: &[u8],
        status: Status,
        next_update: Option<&str>,
    ) -> Vec<u8> {
        let time = |time: &str| der(0x18, time.as_bytes());
        let (_, parsed) = X509Certificate::from_der(certificate).unwrap();
        let hash = der(0x04, &[0; 20]);
        let id = [
            der(0x30, &der(0x06, &[0x2b, 0x0e, 3, 2, 0x1a])),
            hash.clone(),
            hash.clone(),
            der(0x02, parsed.raw_serial()),
        ];
        let status = match status {
            Status::Good => der(0x80, &[]),
            Status::Revoked => der(0xa1, &time(NOW.0)),
            Status::Unknown => der(0x82, &[]),
        };
        let mut single = [der(0x30, &id.concat()), status, time(NOW.0)].concat();
        if let Some(next_update) = next_update {
            single.extend(der(0xa0, &time(next_update)));
        }
        let responses = der(0x30, &der(0x30, &single));
        let data = der(0x30, &[der(0xa2, &hash), time(NOW.0), responses].concat());
        let mut signature = vec![0];
        signature.extend(self.issuer.key().sign(&data).unwrap());
        let mut basic = [data, ALGORITHM.to_vec(), der(0x03, &signature)].concat();
        if self.is_delegate {
            basic.extend(der(0xa0, &der(0x30, self.der())));
        }
        let kind = der(0x06, &[0x2b, 6, 1, 5, 5, 7, 48, 1, 1]);
        let bytes = [kind, der(0x04, &der(0x30, &basic))].concat();
        let bytes = der(0xa0, &der(0x30, &bytes));
        der(0x30, &[der(0x0a, &[0]), bytes].concat())
    }
}
