//! How well a stream's replicas are spread over failure domains: zones first, then nodes.
//!
//! Placement and the operator's rebalancing both compare placements by [`Overlap`].

/// The prefix of the server tag that names a server's zone.
pub const ZONE_TAG: &str = "zone:";
/// The prefix of the server tag that names the machine that a server runs on.
pub const NODE_TAG: &str = "node:";

/// The failure domains of a server. An unknown zone or node counts as different from every other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Location<'a> {
    pub zone: Option<&'a str>,
    pub node: Option<&'a str>,
}

impl<'a> Location<'a> {
    /// Reads the location from a server's tags. If several tags have the same prefix, the first counts.
    pub fn of(tags: &'a [String]) -> Self {
        let value = |prefix: &str| {
            tags.iter().find_map(|tag| {
                let (start, value) = tag.split_at_checked(prefix.len())?;
                start.eq_ignore_ascii_case(prefix).then_some(value)
            })
        };
        Location {
            zone: value(ZONE_TAG),
            node: value(NODE_TAG),
        }
    }
}

/// The pairs of replicas that share a zone, and those that share a node. Less is better, and zones decide first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Overlap {
    pub zones: usize,
    pub nodes: usize,
}

impl Overlap {
    pub fn of<'a>(replicas: impl IntoIterator<Item = Location<'a>>) -> Overlap {
        let (mut overlap, mut earlier) = (Overlap::default(), Vec::<Location<'a>>::new());
        for one in replicas {
            for other in &earlier {
                overlap.zones += usize::from(one.zone.is_some() && one.zone == other.zone);
                overlap.nodes += usize::from(one.node.is_some() && one.node == other.node);
            }
            earlier.push(one);
        }
        overlap
    }
}

/// A zone whose failure would leave the replicas without a majority, if there is one.
pub fn critical_zone<'a>(replicas: &[Location<'a>]) -> Option<&'a str> {
    let mut zones = replicas.iter().filter_map(|one| one.zone);
    zones.find(|zone| {
        let elsewhere = replicas.iter().filter(|one| one.zone != Some(*zone));
        elsewhere.count() <= replicas.len() / 2
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One replica for each character; `-` is in no zone.
    fn in_zones(zones: &str) -> Vec<Location<'_>> {
        let location = |at: usize| Location {
            zone: Some(&zones[at..=at]).filter(|zone| *zone != "-"),
            node: None,
        };
        (0..zones.len()).map(location).collect()
    }

    #[test]
    fn the_first_tag_of_each_kind_counts() {
        let tags = ["äöü", "ozone:x", "Zone:a", "zone:b", "node:n"].map(str::to_owned);
        let location = Location::of(&tags);
        assert_eq!((location.zone, location.node), (Some("a"), Some("n")));
        assert_eq!(Location::of(&[]), Location::default());
    }

    #[test]
    fn a_zone_is_critical_if_the_rest_is_no_majority() {
        for (zones, critical) in [
            ("abc", None),
            ("abb", Some("b")),
            ("a--", None),
            ("abca", Some("a")),
            ("aabbc", None),
            ("abccc", Some("c")),
        ] {
            assert_eq!(critical_zone(&in_zones(zones)), critical, "{zones}");
        }
    }

    #[test]
    fn a_more_even_spread_has_less_overlap() {
        let best_first = [
            "abcde", "aabcd", "aabbc", "aaabc", "aaabb", "aaaab", "aaaaa",
        ];
        let overlaps = best_first.map(|zones| Overlap::of(in_zones(zones)));
        assert!(overlaps.is_sorted_by(|a, b| a < b), "{overlaps:?}");
        assert_eq!(Overlap::of(in_zones("---")), Overlap::default());
    }
}
