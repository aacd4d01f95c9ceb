//! The folders that are the layers, and their order.

use std::path::Path;

use crate::workspace::Crate;

pub struct Layer {
    pub folder: &'static str,
    /// The names of the layers directly below it. It may use those, and all that they may use.
    pub below: &'static [&'static str],
}

/// Lowest first.
pub const LAYERS: &[Layer] = &[
    layer("broker/base", &[]),
    layer("broker/protocol", &["base"]),
    layer("broker/settings", &["protocol"]),
    layer("broker/store", &["base"]),
    layer("broker/auth", &["settings", "store"]),
    layer("broker/state", &["protocol", "store"]),
    layer("broker/core", &["auth", "state"]),
    layer("broker/streams", &["state"]),
    layer("broker/services", &["core", "streams"]),
    layer("broker/server", &["services"]),
    layer("operator", &["auth", "state"]),
    layer("operator/weir", &["server", "operator"]),
    layer("broker/sim", &["streams"]),
    layer("broker/fuzz", &["auth", "streams"]),
    layer("e2e", &["weir", "sim"]),
];

const fn layer(folder: &'static str, below: &'static [&'static str]) -> Layer {
    Layer { folder, below }
}

impl Layer {
    /// The layer of the innermost folder that contains the crate.
    pub fn of(one: &Crate) -> Option<&'static Layer> {
        let mut folders = one.directory.ancestors();
        folders.find_map(|folder| LAYERS.iter().find(|it| folder == Path::new(it.folder)))
    }

    pub fn name(&self) -> &'static str {
        self.folder.rsplit('/').next().unwrap()
    }

    pub fn may_use(&self, other: &Layer) -> bool {
        let mut below = LAYERS.iter().filter(|it| self.below.contains(&it.name()));
        self.folder == other.folder || below.any(|it| it.may_use(other))
    }
}

#[test]
fn each_layer_is_listed_after_those_below_it() {
    let mut earlier = Vec::new();
    for layer in LAYERS {
        let name = layer.name();
        assert!(!earlier.contains(&name), "two layers are named {name}");
        for below in layer.below {
            assert!(earlier.contains(below), "{below} must precede {name}");
        }
        earlier.push(name);
    }
}
