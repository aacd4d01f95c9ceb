//! The releases in `e2e/compatibility/upgrade/releases`.

const LIST: &str = include_str!("../../compatibility/upgrade/releases");

#[derive(Clone, Copy, Debug)]
pub struct Release {
    pub name: &'static str,
    /// The highest feature level that it supports.
    pub level: u64,
    /// Fixtures that are not recorded, because it writes them as its predecessor does. Separated by spaces.
    omitted: &'static str,
}

impl Release {
    /// Oldest first.
    pub fn all() -> impl Iterator<Item = Release> {
        let lines = LIST.lines().filter(|line| !line.starts_with('#'));
        lines.map(|line| match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
            [name, level, _commit, ref omitted @ ..] => Release {
                name,
                level: level.parse().expect("a feature level"),
                omitted: omitted.first().copied().unwrap_or_default(),
            },
            _ => panic!("expected NAME LEVEL COMMIT [OMITTED...]: {line:?}"),
        })
    }

    /// The only one from which a rolling upgrade may start, and the only one that is still recorded.
    pub fn last() -> Release {
        Release::all().last().expect("a release")
    }

    /// The fixtures of the features that it has.
    pub fn fixtures(self) -> impl Iterator<Item = &'static str> {
        let supported = super::fixture::ALL.into_iter();
        supported
            .filter_map(move |(name, since)| (since <= self.level).then_some(name))
            .filter(move |name| !self.omitted.split(' ').any(|omitted| omitted == *name))
    }

    pub fn has(self, fixture: &str) -> bool {
        self.fixtures().any(|name| name == fixture)
    }
}
