//! Ownership marks: metadata on the server that names the resource that an asset belongs to.

use std::fmt;

use api::{Kind, ResourceId};

/// Distinguishes one installation of Weir from others that use the same brokers.
/// Two Kubernetes clusters may declare streams of the same name, and must not overwrite each other's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerId(String);

/// An ownership mark, which names the resource and the installation that own an asset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark(String);

impl OwnerId {
    pub fn new(installation: &str) -> OwnerId {
        OwnerId(installation.to_owned())
    }

    /// The ownership mark for a resource of this installation.
    pub fn mark(&self, id: &ResourceId) -> Mark {
        Mark(format!("{id}@{}", self.0))
    }

    /// Parses an ownership mark into the resource that it names. `None` if it is malformed or belongs to another
    /// installation.
    pub(crate) fn resource_of(&self, mark: &Mark) -> Option<ResourceId> {
        let id = mark.0.strip_suffix(&self.0)?.strip_suffix('@')?;
        let (kind, rest) = id.split_once('/')?;
        let (namespace, name) = rest.split_once('/')?;
        let kind = Kind::ALL.into_iter().find(|one| one.as_str() == kind)?;
        Some(ResourceId {
            kind,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        })
    }
}

impl Mark {
    pub(crate) fn installation(&self) -> Option<&str> {
        Some(self.0.split_once('@')?.1)
    }

    pub(crate) fn read(text: &str) -> Mark {
        Mark(text.to_owned())
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_name_resources_of_their_installation() {
        let id = ResourceId {
            kind: Kind::KVBucket,
            namespace: "shop".to_owned(),
            name: "settings".to_owned(),
        };
        let here = OwnerId::new("here");
        assert_eq!(here.resource_of(&here.mark(&id)), Some(id.clone()));
        let elsewhere = OwnerId::new("elsewhere").mark(&id);
        assert_eq!(here.resource_of(&elsewhere), None);
        assert_eq!(here.resource_of(&Mark::read("by hand@here")), None);
    }
}
