//! A cluster's brokers, as far as they limit the replicas of a stream. Pure.

use std::collections::BTreeSet;

/// A broker with this tag gets no streams.
pub(crate) const EXCLUDED_TAG: &str = "!jetstream";

/// The brokers that a cluster is meant to have, whether they run or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Brokers {
    pub count: u16,
    /// `None` if no other cluster or domain can be reached from them.
    pub cluster: Option<String>,
    pub domain: Option<String>,
    /// The tags of each broker, if they are known.
    pub tags: Vec<Vec<String>>,
    /// No two replicas of a stream may share a tag with this prefix.
    pub unique_tag: Option<String>,
}

impl Brokers {
    /// How many can hold replicas of one stream with these placement tags.
    pub(crate) fn eligible(&self, required: &[String]) -> u64 {
        let has = |tags: &[String], tag: &str| tags.iter().any(|it| it.eq_ignore_ascii_case(tag));
        let fits = |tags: &&Vec<String>| {
            !has(tags, EXCLUDED_TAG)
                && required.iter().all(|tag| match tag.strip_prefix('!') {
                    Some(unwanted) => !has(tags, unwanted),
                    None => has(tags, tag),
                })
        };
        let fitting = Vec::from_iter(self.tags.iter().filter(fits));
        let places = match &self.unique_tag {
            Some(prefix) => {
                let tags = fitting.into_iter().flatten().map(|it| it.to_lowercase());
                BTreeSet::from_iter(tags.filter(|it| it.starts_with(&prefix.to_lowercase()))).len()
            }
            None => fitting.len(),
        };
        // A broker whose tags are not known yet may fit.
        let unknown = usize::from(self.count).saturating_sub(self.tags.len());
        ((places + unknown) as u64).min(self.count.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn only_brokers_that_the_placement_allows_count() {
        let tags = [
            "SSD zone:a",
            "ssd zone:a",
            "zone:b",
            "ssd zone:c !jetstream",
        ];
        for (count, required, unique_tag, expected) in [
            (4, "", None, 3),
            (4, "ssd", None, 2),
            (4, "!ssd", None, 1),
            (4, "", Some("zone:"), 2),
            (4, "ssd", Some("zone:"), 1),
            (5, "ssd", None, 3),
            (1, "", None, 1),
        ] {
            let brokers = Brokers {
                count,
                tags: tags.map(words).into(),
                unique_tag: unique_tag.map(str::to_owned),
                ..Brokers::default()
            };
            let eligible = brokers.eligible(&words(required));
            assert_eq!(eligible, expected, "{count} {required} {unique_tag:?}");
        }
    }
}
