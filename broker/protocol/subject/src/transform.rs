//! Subject transforms: rewriting a subject that matches a source pattern.
//!
//! A destination is a subject whose tokens may be functions of the source's wildcards, written
//! `$1`, `{{wildcard(1)}}`, `{{partition(8,1,2)}}`, `{{split(1,-)}}` and so on.

mod function;
mod renaming;

use crate::{is_valid_subscribe, matches, tokens};
use function::Function;
pub use renaming::Renaming;

/// Longest destination. Each of its functions can repeat a whole token, so it bounds how far a subject grows.
const DESTINATION_BYTES_MAX: usize = 4096;

/// A rewrite from one subject space to another.
#[derive(Clone, Debug)]
pub struct Transform {
    source: String,
    /// `None` leaves matching subjects as they are.
    destination: Option<Vec<Function>>,
    /// Positions of the source's `*` tokens.
    wildcards: Vec<usize>,
}

/// Why a transform can not work.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransformError {
    #[error("invalid subject")]
    BadSubject,
    #[error("invalid mapping destination: invalid transform")]
    BadDestination,
    #[error("invalid mapping destination: longer than {DESTINATION_BYTES_MAX} bytes")]
    TooLong,
    #[error("invalid mapping destination: {reason} in {token}")]
    Destination { token: String, reason: &'static str },
}

impl Transform {
    /// A transform of subjects that match `source` (empty for all) into `destination` (empty for
    /// no change).
    pub fn new(source: &str, destination: &str) -> Result<Transform, TransformError> {
        if destination.len() > DESTINATION_BYTES_MAX {
            return Err(TransformError::TooLong);
        }
        // Only spaces may stand between the arguments of a function.
        if destination.contains(['\t', '\n', '\x0c', '\r']) {
            return Err(TransformError::BadSubject);
        }
        let transform = Transform::stored(source, destination)?;
        match transform
            .destination
            .iter()
            .flatten()
            .any(Function::writes_whitespace)
        {
            true => Err(TransformError::BadSubject),
            false => Ok(transform),
        }
    }

    /// [`Transform::new`] for the configuration of an existing stream. Earlier versions accepted long destinations, and
    /// whitespace after an unclosed `{{`. Replicas of every version must store the same subjects, also on replay.
    pub fn stored(source: &str, destination: &str) -> Result<Transform, TransformError> {
        let source = if source.is_empty() { ">" } else { source };
        if !is_valid_subscribe(source.as_bytes()) {
            return Err(TransformError::BadSubject);
        }
        let tokens = source.split('.').enumerate();
        let wildcards: Vec<usize> = tokens
            .filter(|(_, token)| *token == "*")
            .map(|(position, _)| position)
            .collect();
        let destination = match destination {
            "" => None,
            text => Some(functions(source, text, &wildcards)?),
        };
        Ok(Transform {
            source: source.to_owned(),
            destination,
            wildcards,
        })
    }

    /// The new subject, or `None` if `subject` does not match the source. `seed` decides what
    /// `{{random(n)}}` gives, so that all who know it see the same.
    pub fn apply(&self, subject: &[u8], seed: u64) -> Option<Vec<u8>> {
        if !matches(self.source.as_bytes(), subject) {
            return None;
        }
        let Some(functions) = &self.destination else {
            return Some(subject.to_vec());
        };
        let tokens: Vec<&[u8]> = tokens(subject).collect();
        let mut out = Vec::with_capacity(subject.len() + 16);
        for (index, function) in functions.iter().enumerate() {
            if index > 0 {
                out.push(b'.');
            }
            match function {
                Function::Rest => {
                    let fixed = self.source.split('.').count() - 1;
                    out.extend_from_slice(&tokens[fixed..].join(&b'.'));
                }
                function => function.write(&mut out, &tokens, &self.wildcards, subject, seed),
            }
        }
        Some(out)
    }
}

fn functions(
    source: &str,
    destination: &str,
    wildcards: &[usize],
) -> Result<Vec<Function>, TransformError> {
    let open = |subject: &str| subject == ">" || subject.ends_with(".>");
    let tokens = || destination.split('.');
    // The arguments of a function may have whitespace.
    let bad = |token: &str| {
        token.is_empty() || (!token.starts_with("{{") && token.contains(char::is_whitespace))
    };
    if tokens().any(bad) {
        return Err(TransformError::BadDestination);
    }
    if tokens().any(|token| token == "*") || open(source) != open(destination) {
        return Err(TransformError::BadSubject);
    }
    let mut parsed: Vec<Function> = tokens().map(Function::parse).collect::<Result<_, _>>()?;
    // Of a subject without wildcards, partitions are those of all of it.
    let is_literal = wildcards.is_empty() && !open(source);
    for function in parsed.iter_mut().filter(|_| is_literal) {
        if let Function::Partition { of, .. } = function {
            of.clear();
        }
    }
    let rest = parsed
        .iter()
        .position(|function| *function == Function::Rest);
    if rest.is_some_and(|position| position + 1 != parsed.len()) {
        return Err(TransformError::BadDestination);
    }
    for (function, token) in parsed.iter().zip(tokens()) {
        let beyond = |index: &&usize| **index == 0 || **index > wildcards.len();
        if let Some(index) = function.arguments().iter().find(beyond) {
            let which = match is_literal {
                true => token.to_owned(),
                false => format!("{token}: [{index}]"),
            };
            return Err(function::refuse(&which, "wildcard index out of range"));
        }
    }
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewrite(source: &str, destination: &str, subject: &str) -> Option<String> {
        let transform = Transform::new(source, destination).unwrap();
        transform
            .apply(subject.as_bytes(), 0)
            .map(|subject| String::from_utf8(subject).unwrap())
    }

    #[test]
    fn functions_rewrite_tokens() {
        let cases = [
            ("foo.*.*", "bar.$2.$1", "foo.a.b", "bar.b.a"),
            ("foo.*.>", "bar.{{wildcard(1)}}.>", "foo.a.b.c", "bar.a.b.c"),
            ("", "x.>", "foo.bar", "x.foo.bar"),
            ("foo", "bar", "foo", "bar"),
            ("*", "{{split(1,-)}}", "a-b-c", "a.b.c"),
            ("*", "{{Split(1, -)}}.x", "-a--b-", "a.b.x"),
            ("*", "{{splitfromleft(1,3)}}", "abcdef", "abc.def"),
            ("*", "{{splitFromRight(1,2)}}", "abcdef", "abcd.ef"),
            ("*", "{{sliceFromLeft(1,2)}}", "abcde", "ab.cd.e"),
            ("*", "{{sliceFromRight(1,2)}}", "abcde", "a.bc.de"),
            ("*", "{{left(1,2)}}", "abcde", "ab"),
            ("*", "{{right(1,2)}}", "abcde", "de"),
            (
                "pp.*.*",
                "{{partition(10,1,2)}}.{{partition(5)}}",
                "pp.foo.bar",
                "0.2",
            ),
            ("foo", "{{partition(5,1,2)}}", "foo", "3"),
            ("foo.*", "$JS.$1", "foo.a", "$JS.a"),
            // What is not a subject becomes none.
            ("*.>", "$1.>", ".a.b", ".a.b"),
        ];
        for (source, destination, subject, expected) in cases {
            assert_eq!(
                rewrite(source, destination, subject).as_deref(),
                Some(expected)
            );
        }
        assert_eq!(rewrite("foo.*", "bar.$1", "baz.a"), None);
        assert_eq!(rewrite("foo.*", "", "foo.a").as_deref(), Some("foo.a"));
    }

    #[test]
    fn refusals_have_the_texts_of_nats_server() {
        for (destination, expected) in [
            (".a", "invalid transform"),
            (
                "{{account-hash()}}",
                "function is not available in this context",
            ),
        ] {
            let error = Transform::new("a", destination).unwrap_err().to_string();
            let expected = format!("invalid mapping destination: {expected}");
            assert!(error.starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn impossible_transforms_are_refused() {
        for (source, destination) in [
            ("foo.*", "bar.*"),
            ("foo.>", "bar"),
            ("foo", "{{a b"),
            ("foo", "bar.{{a\r\nb}"),
            ("*", "bar.{{wildcard(\r\n1)}}"),
            ("foo.*", "{{wildcard(1)}} b"),
            ("foo", &"a".repeat(DESTINATION_BYTES_MAX + 1)),
            ("foo", "bar.>"),
            ("foo..a", "bar"),
            ("foo.*", "bar.$2"),
            ("foo", "bar.{{wildcard(1)}}"),
            ("foo.*", "bar.{{unknown(1)}}"),
            ("foo.*", "bar.{{wildcard()}}"),
            ("foo.*", "bar.{{wildcard(1,2)}}"),
            ("foo.*", "bar.{{left(1)}}"),
            ("foo.*", "bar.{{left(1,x)}}"),
        ] {
            assert!(
                Transform::new(source, destination).is_err(),
                "{source} to {destination}"
            );
        }
    }

    #[test]
    fn a_stored_transform_rewrites_as_it_always_did() {
        let transform = Transform::stored("foo", "{{a b").unwrap();
        assert_eq!(transform.apply(b"foo", 0).unwrap(), b"{{a b");
    }
}
