//! The layout of the archive.
//!
//! ```text
//! <cluster>/<group>-shared/   the objects of a stream; a standalone server uses its node id
//! <cluster>/owner/            the generations of the ownership record
//! <node>/<group>/             the own objects of one replica
//! ```

use std::fmt;

use consensus::NodeId;

const SHARED_SUFFIX: &str = "-shared";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Folder {
    /// The id of a cluster or a node.
    pub owner: u64,
    pub group: u64,
    pub is_shared: bool,
}

impl Folder {
    pub fn own(node: NodeId, group: u64) -> Folder {
        Folder {
            owner: node.0,
            group,
            is_shared: false,
        }
    }

    pub(crate) fn shared(owner: u64, group: u64) -> Folder {
        Folder {
            owner,
            group,
            is_shared: true,
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Folder> {
        let (owner, name) = text.split_once('/')?;
        let shared = name.strip_suffix(SHARED_SUFFIX);
        Some(Folder {
            owner: parse_id(owner)?,
            group: parse_id(shared.unwrap_or(name))?,
            is_shared: shared.is_some(),
        })
    }

    pub(crate) fn path(self, object: &str) -> String {
        format!("{self}/{object}")
    }
}

/// The owners of the shared folders in which this server may write and delete.
///
/// After a forced recovery, the server owns none of the earlier folders. It only reads them, since the servers that
/// were declared lost may be running after all, or be recovered too.
#[derive(Debug, Clone, Copy)]
pub struct Owners {
    /// The owner whose folders receive new objects.
    pub current: u64,
    /// The standalone server from which the cluster grew.
    pub founder: Option<NodeId>,
}

impl Owners {
    /// The owner ID of a standalone server. A rescued server gets a different ID, because its former cluster may still
    /// use the folders that the server wrote before it joined that cluster.
    pub fn standalone_id(node: NodeId, is_rescued: bool) -> u64 {
        if is_rescued { !node.0 } else { node.0 }
    }

    /// The owner whose ownership record covers all these folders. A cluster continues that of its founder.
    pub fn of_record(self) -> u64 {
        self.founder.map_or(self.current, |node| node.0)
    }

    pub fn iter(self) -> impl Iterator<Item = u64> {
        let ids = |node| [false, true].map(|is_rescued| Owners::standalone_id(node, is_rescued));
        [self.current]
            .into_iter()
            .chain(self.founder.into_iter().flat_map(ids))
    }

    pub fn contains(self, owner: u64) -> bool {
        self.iter().any(|it| it == owner)
    }
}

pub(super) fn record_folder(owner: u64) -> String {
    format!("{owner:016x}/owner")
}

pub(super) fn record_path(owner: u64, generation: u64) -> String {
    format!("{}/{generation:016x}", record_folder(owner))
}

/// Parses a folder ID. Accepts only the exact form that Weir writes, so that another program's folder is never mistaken
/// for Weir's.
pub(super) fn parse_id(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16)
        .ok()
        .filter(|id| format!("{id:016x}") == text)
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.is_shared { SHARED_SUFFIX } else { "" };
        write!(f, "{:016x}/{:016x}{suffix}", self.owner, self.group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_names_are_folders() {
        for folder in [Folder::own(NodeId(7), 16), Folder::shared(u64::MAX, 17)] {
            assert_eq!(Folder::parse(&folder.to_string()), Some(folder));
        }
        for other in [
            "7/10",
            "0000000000000007/0000000000000010.old",
            "0000000000000007",
        ] {
            assert_eq!(Folder::parse(other), None);
        }
    }
}
