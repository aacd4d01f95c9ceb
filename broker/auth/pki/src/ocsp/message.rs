//! OCSP requests and responses (RFC 6960).

use rustls::crypto::WebPkiSupportedAlgorithms;
use sha1::{Digest, Sha1};
use x509_parser::asn1_rs::{Any, Class, Tag};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;

const SEQUENCE: u8 = 0x30;
const OCTETS: u8 = 0x04;
const INTEGER: u8 = 0x02;
/// The `CertID` hash algorithm: SHA-1, which every responder supports.
const SHA_1: [u8; 11] = [
    0x30, 0x09, 0x06, 0x05, 0x2b, 0x0e, 0x03, 0x02, 0x1a, 0x05, 0x00,
];
/// `id-pkix-ocsp-basic`, the only response type.
const BASIC: [u8; 9] = [0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x30, 0x01, 0x01];
/// `id-ad-ocsp`.
const OCSP_ACCESS: &str = "1.3.6.1.5.5.7.48.1";
/// `id-pe-tlsfeature` (RFC 7633).
const TLS_FEATURES: &str = "1.3.6.1.5.5.7.1.24";
/// The TLS extension that requests a staple.
const STATUS_REQUEST: u64 = 5;

/// The revocation status of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Good,
    Revoked,
    Unknown,
}

impl std::fmt::Display for Status {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Status::Good => "good",
            Status::Revoked => "revoked",
            Status::Unknown => "unknown",
        })
    }
}

/// The status of one certificate, from a response with a verified signature. Times are Unix
/// seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SingleResponse {
    pub status: Status,
    pub this_update_s: i64,
    pub next_update_s: Option<i64>,
}

/// Why a response is unusable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("cannot parse the certificate")]
    Certificate,
    #[error("cannot parse the OCSP response")]
    Malformed,
    #[error("OCSP responder returned an error (status {0})")]
    Unsuccessful(u8),
    #[error("OCSP response does not match the certificate")]
    CertificateMismatch,
    #[error("OCSP response is not signed by the certificate's issuer")]
    Signature,
    #[error("OCSP response signer is not authorized by the certificate's issuer")]
    Delegation,
}

/// A certificate and its issuer's certificate, both in DER.
#[derive(Debug, Clone, Copy)]
pub struct ChainLink<'a> {
    pub certificate: &'a [u8],
    pub issuer: &'a [u8],
}

impl ChainLink<'_> {
    /// Encodes an OCSP request for the certificate.
    pub fn encode_request(&self) -> Result<Vec<u8>, Error> {
        let certificate = parse(self.certificate)?;
        let issuer = parse(self.issuer)?;
        let key = &issuer.public_key().subject_public_key.data;
        let id = [
            SHA_1.to_vec(),
            der(OCTETS, &Sha1::digest(issuer.subject().as_raw())),
            der(OCTETS, &Sha1::digest(key)),
            der(INTEGER, certificate.raw_serial()),
        ];
        // `CertID` within `Request`, `requestList`, `TBSRequest` and `OCSPRequest`.
        let mut request = id.concat();
        for _ in 0..5 {
            request = der(SEQUENCE, &request);
        }
        Ok(request)
    }

    /// Parses a response and verifies that the issuer or its delegate signed it.
    pub fn verify_response(
        &self,
        response: &[u8],
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<SingleResponse, Error> {
        let basic = basic_response(response)?;
        let signed = Signed::parse(basic)?;
        let mut rest = Reader(signed.rest);
        let signer = match rest.optional(0)? {
            Some(certificates) => Reader(Reader(certificates.data).sequence()?.data).next_raw()?,
            None => None,
        };
        let signer = signer.unwrap_or(self.issuer);
        if signer != self.issuer {
            let by_issuer = Signed::parse(signer)?.is_signed_by(self.issuer, algorithms)?;
            if !by_issuer || !may_sign_responses(&parse(signer)?) {
                return Err(Error::Delegation);
            }
        }
        if !signed.is_signed_by(signer, algorithms)? {
            return Err(Error::Signature);
        }
        self.find(signed.message)
    }

    /// Finds the certificate's status in the signed `ResponseData`.
    fn find(&self, response_data: &[u8]) -> Result<SingleResponse, Error> {
        let certificate = parse(self.certificate)?;
        let mut data = Reader(Reader(response_data).sequence()?.data);
        data.optional(0)?;
        // Skips `responderID` and `producedAt`.
        data.next()?;
        data.next()?;
        let mut responses = Reader(data.sequence()?.data);
        while !responses.0.is_empty() {
            let mut single = Reader(responses.sequence()?.data);
            let mut id = Reader(single.sequence()?.data);
            for _ in 0..3 {
                id.next()?;
            }
            if id.next()?.data != certificate.raw_serial() {
                continue;
            }
            let status = match single.next()?.tag() {
                Tag(0) => Status::Good,
                Tag(1) => Status::Revoked,
                _ => Status::Unknown,
            };
            let this_update_s = single.time()?;
            let next_update_s = match single.optional(0)? {
                Some(time) => Some(Reader(time.data).time()?),
                None => None,
            };
            return Ok(SingleResponse {
                status,
                this_update_s,
                next_update_s,
            });
        }
        Err(Error::CertificateMismatch)
    }
}

/// The OCSP responder URLs in a certificate.
pub fn responders(certificate: &[u8]) -> Vec<String> {
    let Ok(certificate) = parse(certificate) else {
        return Vec::new();
    };
    let mut responders = Vec::new();
    for extension in certificate.extensions() {
        let ParsedExtension::AuthorityInfoAccess(access) = extension.parsed_extension() else {
            continue;
        };
        for description in access.iter() {
            if let GeneralName::URI(url) = &description.access_location
                && description.access_method.to_id_string() == OCSP_ACCESS
                && (url.starts_with("http://") || url.starts_with("https://"))
            {
                responders.push((*url).to_owned());
            }
        }
    }
    responders
}

/// Whether a certificate has the Must-Staple extension.
pub fn must_staple(certificate: &[u8]) -> bool {
    let Ok(certificate) = parse(certificate) else {
        return false;
    };
    let mut features = certificate
        .extensions()
        .iter()
        .filter(|extension| extension.oid.to_id_string() == TLS_FEATURES);
    features.next().is_some_and(|extension| {
        let Ok(list) = Reader(extension.value).sequence() else {
            return false;
        };
        let mut list = Reader(list.data);
        std::iter::from_fn(|| list.next().ok()).any(|it| it.as_u64() == Ok(STATUS_REQUEST))
    })
}

/// The CA among `candidates` that issued a certificate.
pub fn issuer<'a>(
    certificate: &[u8],
    candidates: impl IntoIterator<Item = &'a [u8]>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Option<&'a [u8]> {
    let signed = Signed::parse(certificate).ok()?;
    let parsed = parse(certificate).ok()?;
    candidates.into_iter().find(|candidate| {
        parse(candidate)
            .is_ok_and(|candidate| candidate.subject() == parsed.issuer() && candidate.is_ca())
            && signed.is_signed_by(candidate, algorithms) == Ok(true)
    })
}

/// Whether a certificate is self-issued.
pub fn is_root(certificate: &[u8]) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.subject() == parsed.issuer())
}

fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, Error> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| Error::Certificate)?;
    Ok(parsed)
}

fn may_sign_responses(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.extended_key_usage().ok().flatten();
    usage.is_some_and(|usage| usage.value.ocsp_signing)
}

/// Extracts the `BasicOCSPResponse` from a successful response.
fn basic_response(response: &[u8]) -> Result<&[u8], Error> {
    let mut response = Reader(Reader(response).sequence()?.data);
    match response.next()?.data {
        [0] => {}
        [status] => return Err(Error::Unsuccessful(*status)),
        _ => return Err(Error::Malformed),
    }
    let bytes = response.optional(0)?.ok_or(Error::Malformed)?;
    let mut bytes = Reader(Reader(bytes.data).sequence()?.data);
    match bytes.next()?.data == BASIC {
        true => Ok(bytes.next()?.data),
        false => Err(Error::Malformed),
    }
}

/// The structure that certificates and responses share: signed data, algorithm and signature.
struct Signed<'a> {
    message: &'a [u8],
    algorithm: &'a [u8],
    signature: &'a [u8],
    rest: &'a [u8],
}

impl<'a> Signed<'a> {
    fn parse(der: &'a [u8]) -> Result<Signed<'a>, Error> {
        let mut parts = Reader(Reader(der).sequence()?.data);
        let message = parts.next_raw()?.ok_or(Error::Malformed)?;
        let algorithm = parts.sequence()?.data;
        let signature = bits(parts.next()?.data)?;
        Ok(Signed {
            message,
            algorithm,
            signature,
            rest: parts.0,
        })
    }

    /// Whether the signature verifies with a certificate's public key.
    fn is_signed_by(
        &self,
        certificate: &[u8],
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<bool, Error> {
        let certificate = parse(certificate)?;
        let mut key = Reader(Reader(certificate.public_key().raw).sequence()?.data);
        let (key_algorithm, key) = (key.sequence()?.data, bits(key.next()?.data)?);
        let mut matching = algorithms.all.iter().filter(|algorithm| {
            algorithm.signature_alg_id().as_ref() == self.algorithm
                && algorithm.public_key_alg_id().as_ref() == key_algorithm
        });
        Ok(matching.any(|algorithm| {
            let verified = algorithm.verify_signature(key, self.message, self.signature);
            verified.is_ok()
        }))
    }
}

/// The bytes of a bit string without unused bits.
fn bits(data: &[u8]) -> Result<&[u8], Error> {
    match data {
        [0, bytes @ ..] => Ok(bytes),
        _ => Err(Error::Malformed),
    }
}

/// Reads consecutive DER values.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<Any<'a>, Error> {
        let (rest, value) = Any::from_der(self.0).map_err(|_| Error::Malformed)?;
        self.0 = rest;
        Ok(value)
    }

    /// The next value with its tag and length; `None` at the end.
    fn next_raw(&mut self) -> Result<Option<&'a [u8]>, Error> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let before = self.0;
        self.next()?;
        Ok(Some(&before[..before.len() - self.0.len()]))
    }

    fn sequence(&mut self) -> Result<Any<'a>, Error> {
        let value = self.next()?;
        match value.tag() == Tag::Sequence && value.class() == Class::Universal {
            true => Ok(value),
            false => Err(Error::Malformed),
        }
    }

    /// The next value if it has this context-specific tag.
    fn optional(&mut self, tag: u32) -> Result<Option<Any<'a>>, Error> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let before = self.0;
        let value = self.next()?;
        let is_match = value.class() == Class::ContextSpecific && value.tag() == Tag(tag);
        if !is_match {
            self.0 = before;
        }
        Ok(is_match.then_some(value))
    }

    /// Unix seconds.
    fn time(&mut self) -> Result<i64, Error> {
        let (rest, time) = ASN1Time::from_der(self.0).map_err(|_| Error::Malformed)?;
        self.0 = rest;
        Ok(time.timestamp())
    }
}

/// Encodes a value with its tag and length.
pub(super) fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let mut value = vec![tag];
    match content.len() {
        short @ 0..0x80 => value.push(short as u8),
        _ => {
            let digits = &length[length.iter().take_while(|byte| **byte == 0).count()..];
            value.push(0x80 | digits.len() as u8);
            value.extend_from_slice(digits);
        }
    }
    value.extend_from_slice(content);
    value
}

#[cfg(test)]
mod tests;
