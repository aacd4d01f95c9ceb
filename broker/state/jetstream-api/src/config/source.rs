//! The origin of a mirror or source: its key, and the header with which its messages are marked.

use sha2::{Digest, Sha256};

use super::StreamSource;
use subject::{Transform, TransformError};

/// Separates the several filters of one source in keys and headers.
const BETWEEN_FILTERS: &str = "\x0c";
/// The number of characters in a short hash.
const HASH_LENGTH: usize = 8;

impl StreamSource {
    /// Distinguishes the sources of one stream by origin, filters and subject transforms.
    pub fn key(&self) -> String {
        let (filters, destinations) = self.routes();
        format!("{} {filters} {destinations}", self.origin())
    }

    /// The origin's name with suffixes that make it unique. An external origin gets a hash of its API prefix. An origin
    /// that is read through a user-created consumer gets a hash of that consumer's name.
    pub fn origin(&self) -> String {
        let mut origin = self.name.clone();
        if let Some(external) = &self.external {
            origin = format!("{origin}:{}", short_hash(external.api.as_bytes()));
        }
        if let Some(consumer) = &self.consumer {
            origin = format!("{origin}:C={}", short_hash(consumer.name.as_bytes()));
        }
        origin
    }

    /// Whether all messages that match the filter are copied, under their own subjects, from a stream
    /// of the same account.
    pub fn is_faithful(&self) -> bool {
        self.external.is_none()
            && self.subject_transforms.is_empty()
            && self.consumer.is_none()
            && self.opt_start_seq == 0
            && self.opt_start_time.is_none()
    }

    fn routes(&self) -> (String, String) {
        let or_all = |text: &str| match text {
            "" => ">".to_owned(),
            text => text.to_owned(),
        };
        if self.subject_transforms.is_empty() {
            return (or_all(&self.filter_subject), ">".to_owned());
        }
        let rewrites = || self.subject_transforms.iter();
        let filters: Vec<String> = rewrites().map(|rewrite| or_all(&rewrite.src)).collect();
        let destinations: Vec<String> = rewrites().map(|rewrite| or_all(&rewrite.dest)).collect();
        (
            filters.join(BETWEEN_FILTERS),
            destinations.join(BETWEEN_FILTERS),
        )
    }

    /// The value of `Nats-Stream-Source` on a copied message. Its fields are the origin, the sequence in the origin,
    /// the filters, the destinations, the original subject and the origin's identity.
    pub fn header(&self, seq: u64, subject: &[u8], identity: &str) -> Vec<u8> {
        let (filters, destinations) = self.routes();
        let mut value = format!("{} {seq} {filters} {destinations} ", self.origin()).into_bytes();
        value.extend_from_slice(subject);
        if !identity.is_empty() {
            value.push(b' ');
            value.extend_from_slice(identity.as_bytes());
        }
        value
    }

    /// The subject filters for reading the origin; empty for all subjects.
    pub fn filters(&self) -> Vec<&str> {
        let rewrites = self.subject_transforms.iter();
        std::iter::once(&self.filter_subject)
            .chain(rewrites.map(|rewrite| &rewrite.src))
            .filter(|filter| !filter.is_empty())
            .map(String::as_str)
            .collect()
    }

    /// The source's subject transforms.
    ///
    /// # Errors
    /// A transform is invalid. Validation refuses such a source.
    pub fn transforms(&self) -> Result<Vec<Transform>, TransformError> {
        let rewrites = self.subject_transforms.iter();
        rewrites
            .map(|rewrite| Transform::stored(&rewrite.src, &rewrite.dest))
            .collect()
    }
}

/// Hashes `text` to eight base-62 characters.
pub fn short_hash(text: &[u8]) -> String {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let hash = Sha256::digest(text);
    let letters = hash.iter().take(HASH_LENGTH);
    letters
        .map(|byte| char::from(DIGITS[usize::from(byte % 62)]))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{External, SourceConsumer, SubjectTransform};

    #[test]
    fn a_source_is_known_by_origin_filters_and_destinations() {
        let mut source = StreamSource {
            name: "O".to_owned(),
            ..StreamSource::default()
        };
        assert_eq!(source.key(), "O > >");
        assert_eq!(source.header(5, b"o.1", "id"), b"O 5 > > o.1 id");
        source.filter_subject = "o.1".to_owned();
        assert_eq!(source.key(), "O o.1 >");
        assert!(source.is_faithful());
        source.filter_subject = String::new();
        for (src, dest) in [("o.0", "z.0"), ("o.2", "")] {
            let (src, dest) = (src.to_owned(), dest.to_owned());
            source
                .subject_transforms
                .push(SubjectTransform { src, dest });
        }
        assert!(!source.is_faithful());
        assert_eq!(source.header(4, b"o.0", ""), b"O 4 o.0\x0co.2 z.0\x0c> o.0");
        assert_eq!(source.filters(), ["o.0", "o.2"]);
        source.external = Some(External::default());
        assert!(source.key().starts_with("O:"));
        source.external = None;
        source.consumer = Some(SourceConsumer {
            name: "D".to_owned(),
            ..SourceConsumer::default()
        });
        assert!(source.key().starts_with("O:C=1vR9AhxX "));
    }
}
