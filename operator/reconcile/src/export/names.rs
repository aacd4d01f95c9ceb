//! Names that Kubernetes accepts.

use std::collections::BTreeSet;

use api::Kind;

/// The longest name of a resource.
const LENGTH_MAX: usize = 253;

/// The resource names that are already in use.
#[derive(Default)]
pub(super) struct Names(BTreeSet<(Kind, String)>);

impl Names {
    /// Reserves the name for a resource of this kind, with a numeric suffix if it is taken.
    pub(super) fn unused(&mut self, kind: Kind, name: &str) -> String {
        let numbered = (2..).map(|number| format!("{name}-{number}"));
        let mut names = std::iter::once(name.to_owned()).chain(numbered);
        let unused = names.find(|name| !self.0.contains(&(kind, name.clone())));
        // The sequence of candidates is infinite, so one is always found.
        let unused = unused.unwrap_or_default();
        self.0.insert((kind, unused.clone()));
        unused
    }
}

/// Converts an asset's name to lower-case letters, digits and dashes.
pub(super) fn resource_name(name: &str) -> String {
    let letters = name
        .chars()
        .map(|letter| match letter.to_ascii_lowercase() {
            letter if letter.is_ascii_lowercase() || letter.is_ascii_digit() => letter,
            _ => '-',
        });
    let letters: String = letters.take(LENGTH_MAX).collect();
    match letters.trim_matches('-') {
        "" => "unnamed".to_owned(),
        name => name.to_owned(),
    }
}
