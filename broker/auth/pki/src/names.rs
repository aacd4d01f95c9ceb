//! Extracts the names that map a client certificate to a user.

use identity::DistinguishedName;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// Short names of attribute types, by OID.
const SHORT_NAMES: [(&str, &str); 11] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.5", "SERIALNUMBER"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.17", "POSTALCODE"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// How a repeated attribute is formatted.
enum Repeats {
    Joined,
    Last,
}

/// The attributes that Go's `pkix.Name` knows, from the last of its sequence to the first.
const ORDER: [(&str, Repeats); 9] = [
    ("SERIALNUMBER", Repeats::Last),
    ("CN", Repeats::Last),
    ("POSTALCODE", Repeats::Joined),
    ("STREET", Repeats::Joined),
    ("ST", Repeats::Joined),
    ("L", Repeats::Joined),
    ("OU", Repeats::Joined),
    ("O", Repeats::Joined),
    ("C", Repeats::Joined),
];

/// The subject alternative names of a certificate.
#[derive(Default)]
struct SubjectAltNames {
    emails: Vec<String>,
    hosts: Vec<String>,
    uris: Vec<String>,
}

impl SubjectAltNames {
    fn of(certificate: &X509Certificate<'_>) -> SubjectAltNames {
        let mut names = SubjectAltNames::default();
        if let Ok(Some(alternatives)) = certificate.subject_alternative_name() {
            for name in &alternatives.value.general_names {
                match name {
                    GeneralName::RFC822Name(email) => names.emails.push((*email).to_owned()),
                    GeneralName::DNSName(host) => names.hosts.push((*host).to_owned()),
                    GeneralName::URI(uri) => names.uris.push((*uri).to_owned()),
                    _ => {}
                }
            }
        }
        names
    }
}

/// Email addresses, DNS names and URIs, then the distinguished name with and without its domain
/// components. Empty if the certificate does not parse.
pub fn names(certificate: &[u8]) -> Vec<String> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else {
        return Vec::new();
    };
    let alternatives = SubjectAltNames::of(&parsed);
    let mut names = [alternatives.emails, alternatives.hosts, alternatives.uris].concat();
    let subject = format_name(parsed.subject());
    let components = domain_components(parsed.subject());
    if !components.is_empty() {
        names.push(format!("{subject},{components}"));
    }
    names.extend(Some(subject).filter(|subject| !subject.is_empty()));
    names
}

/// `DC=…,DC=…` in the order of the certificate.
fn domain_components(name: &X509Name<'_>) -> String {
    let components = values_of(name, "DC").map(|value| format!("DC={value}"));
    components.collect::<Vec<_>>().join(",")
}

/// Whether one of a certificate's DNS names matches this host. A wildcard matches the first label
/// only (RFC 6125, section 6.4.3).
pub fn is_for_host(certificate: &[u8], host: &str) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else {
        return false;
    };
    let names = SubjectAltNames::of(&parsed).hosts;
    names.iter().any(|name| covers(name, host))
}

fn covers(name: &str, host: &str) -> bool {
    let parent_domain = |name: &str| {
        name.split_once('.')
            .map(|(_, rest)| rest.to_ascii_lowercase())
    };
    match name.split('.').next() {
        Some("*") => parent_domain(name) == parent_domain(host),
        _ => name.eq_ignore_ascii_case(host),
    }
}

/// The certificate's subject, or `None` if it has an unknown or non-string attribute or does not
/// parse.
pub fn subject(certificate: &[u8]) -> Option<DistinguishedName> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let mut parts = Vec::new();
    for part in parsed.subject().iter_rdn() {
        let attributes = part.iter().map(|attribute| {
            let value = attribute.as_str().ok()?;
            Some((short_name(attribute)?.to_owned(), value.to_owned()))
        });
        parts.push(attributes.collect::<Option<Vec<_>>>()?);
    }
    parts.reverse();
    Some(DistinguishedName::new(parts))
}

fn values_of<'a>(name: &'a X509Name<'_>, kind: &str) -> impl Iterator<Item = &'a str> {
    name.iter_attributes()
        .filter(move |attribute| short_name(attribute) == Some(kind))
        .filter_map(|attribute| attribute.as_str().ok())
}

fn short_name(attribute: &AttributeTypeAndValue<'_>) -> Option<&'static str> {
    let id = attribute.attr_type().to_id_string();
    let known = SHORT_NAMES.iter().find(|(known, _)| *known == id);
    known.map(|(_, name)| *name)
}

/// The subject and issuer in nats-server's format. Both are empty if the certificate does not
/// parse.
pub fn subject_and_issuer(certificate: &[u8]) -> (String, String) {
    match X509Certificate::from_der(certificate) {
        Ok((_, parsed)) => (format_name(parsed.subject()), format_name(parsed.issuer())),
        Err(_) => <(String, String)>::default(),
    }
}

/// Formats a name as `CN=…,O=…` in nats-server's attribute order, regardless of the certificate's.
/// Attributes that are not in [`ORDER`] are omitted.
fn format_name(name: &X509Name<'_>) -> String {
    let parts = ORDER.iter().filter_map(|(kind, repeats)| {
        let values: Vec<String> = values_of(name, kind)
            .map(|value| format!("{kind}={}", escaped(value)))
            .collect();
        match repeats {
            Repeats::Joined if !values.is_empty() => Some(values.join("+")),
            Repeats::Joined => None,
            Repeats::Last => values.into_iter().next_back(),
        }
    });
    parts.collect::<Vec<_>>().join(",")
}

fn escaped(value: &str) -> String {
    let last = value.chars().count().saturating_sub(1);
    let mut escaped = String::new();
    for (at, char) in value.chars().enumerate() {
        let at_end = char == ' ' && (at == 0 || at == last) || char == '#' && at == 0;
        if at_end || ",+\"\\<>;".contains(char) {
            escaped.push('\\');
        }
        escaped.push(char);
    }
    escaped
}
