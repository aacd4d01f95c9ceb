//! Subject mappings of an account: they rewrite the subject that a client publishes to.

use arc_swap::ArcSwapOption;
pub use settings::options::{Destination, Mapping};
use subject::{FilterIndex, Transform, TransformError};

/// The weights of one mapping are percent.
const WHOLE: u32 = 100;

/// An invalid mapping.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("mapping of {source_subject:?} to {destination:?}: {error}")]
pub struct MappingError {
    pub source_subject: String,
    pub destination: String,
    #[source]
    pub error: TransformError,
}

/// The mappings of one account, as this server applies them.
#[derive(Default)]
pub struct Mappings {
    pub(crate) compiled: ArcSwapOption<Table>,
    /// The configured form, for monitoring.
    pub(crate) written: ArcSwapOption<Vec<Mapping>>,
}

impl Mappings {
    pub(crate) fn configured(&self) -> Vec<Mapping> {
        let written = self.written.load();
        written
            .as_ref()
            .map_or(Vec::new(), |written| written.to_vec())
    }

    #[inline]
    pub(crate) fn apply(&self, subject: &[u8]) -> Option<Vec<u8>> {
        let table = self.compiled.load();
        mapped(table.as_ref()?, subject, rand::random())
    }
}

pub(crate) struct Table {
    /// In order of precedence.
    mappings: Vec<Compiled>,
    by_source: FilterIndex,
}

impl Table {
    pub(crate) fn new(mut mappings: Vec<Compiled>) -> Table {
        mappings.sort_by_key(|mapping| !subject::is_literal(&mapping.source));
        let mut by_source = FilterIndex::default();
        for (mapping, position) in mappings.iter().zip(0..) {
            by_source.insert(&mapping.source, position);
        }
        Table {
            mappings,
            by_source,
        }
    }
}

pub(crate) struct Compiled {
    source: Vec<u8>,
    /// Each with the sum of the weights up to and including its own.
    destinations: Vec<(u32, Transform)>,
    drops_rest: bool,
}

pub(crate) fn compile(mapping: &Mapping, cluster: Option<&str>) -> Result<Compiled, MappingError> {
    let of = |cluster: Option<&str>| -> Vec<&Destination> {
        let all = mapping.destinations.iter();
        all.filter(|destination| destination.cluster.as_deref() == cluster)
            .collect()
    };
    let mut chosen = of(cluster);
    if chosen.is_empty() {
        chosen = of(None);
    }
    let drops_rest = chosen.iter().any(|it| it.subject == mapping.source);
    let mut sum = 0;
    let mut destinations = Vec::new();
    for destination in chosen {
        let transform = Transform::new(&mapping.source, &destination.subject).map_err(|error| {
            MappingError {
                source_subject: mapping.source.clone(),
                destination: destination.subject.clone(),
                error,
            }
        })?;
        sum += u32::from(destination.weight_percent);
        destinations.push((sum, transform));
    }
    Ok(Compiled {
        source: mapping.source.clone().into_bytes(),
        destinations,
        drops_rest,
    })
}

fn mapped(table: &Table, subject: &[u8], random: u64) -> Option<Vec<u8>> {
    let first = table.by_source.matching(subject).flatten().min()?;
    let mapping = &table.mappings[*first as usize];
    let (all, _) = mapping.destinations.last()?;
    let ticket = (random % u64::from(WHOLE)) as u32;
    match mapping.destinations.iter().find(|(sum, _)| ticket < *sum) {
        Some((_, transform)) => transform.apply(subject, random / u64::from(WHOLE)),
        None if mapping.drops_rest => Some(Vec::new()),
        None => (*all > 0).then(|| subject.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to(subject: &str, weight_percent: u8, cluster: Option<&str>) -> Destination {
        Destination {
            subject: subject.to_owned(),
            weight_percent,
            cluster: cluster.map(str::to_owned),
        }
    }

    fn compiled(source: &str, destinations: Vec<Destination>, cluster: Option<&str>) -> Table {
        let mapping = Mapping {
            source: source.to_owned(),
            destinations,
        };
        Table::new(vec![compile(&mapping, cluster).unwrap()])
    }

    fn text(mappings: &Table, subject: &str, random: u64) -> Option<String> {
        mapped(mappings, subject.as_bytes(), random)
            .map(|subject| String::from_utf8(subject).unwrap())
    }

    #[test]
    fn weights_share_messages_out_and_leave_the_rest_alone() {
        let mappings = compiled(
            "a.*",
            vec![to("b.$1", 30, None), to("c.$1", 50, None)],
            None,
        );
        let mut counts = [0; 3];
        for random in 0..100 {
            let index = match text(&mappings, "a.x", random).as_deref() {
                Some("b.x") => 0,
                Some("c.x") => 1,
                // Not `None`: the next one may go elsewhere.
                Some("a.x") => 2,
                other => panic!("{other:?}"),
            };
            counts[index] += 1;
        }
        assert_eq!(counts, [30, 50, 20]);
        assert_eq!(text(&mappings, "other.x", 0), None);
    }

    #[test]
    fn destinations_of_the_own_cluster_come_before_the_others() {
        let destinations = || {
            vec![
                to("all", 100, None),
                to("east", 100, Some("east")),
                to("west", 100, Some("west")),
            ]
        };
        let cases = [
            (None, "all"),
            (Some("east"), "east"),
            (Some("north"), "all"),
        ];
        for (cluster, expected) in cases {
            let mappings = compiled("a", destinations(), cluster);
            assert_eq!(text(&mappings, "a", 7).as_deref(), Some(expected));
        }
        let elsewhere = compiled("a", vec![to("east", 100, Some("east"))], None);
        assert_eq!(text(&elsewhere, "a", 7), None);
    }

    #[test]
    fn a_mapping_to_its_own_source_drops_the_rest() {
        for (source, weight) in [("a.x", 80), ("a.x", 0), ("a.>", 30), ("a.>", 100)] {
            let mappings = compiled(source, vec![to(source, weight, None)], None);
            for random in 0..100 {
                let expected = if random < weight { "a.x" } else { "" };
                assert_eq!(text(&mappings, "a.x", random.into()).unwrap(), expected);
            }
        }
        let elsewhere = vec![to("a", 50, Some("east")), to("b", 50, None)];
        assert_eq!(text(&compiled("a", elsewhere, None), "a", 99).unwrap(), "a");
    }

    #[test]
    fn an_impossible_destination_is_named() {
        let mapping = Mapping {
            source: "a".to_owned(),
            destinations: vec![to("b.{{nope(1)}}", 100, None)],
        };
        let error = compile(&mapping, None).err().unwrap();
        assert!(error.to_string().contains("unknown function"), "{error}");
    }
}
