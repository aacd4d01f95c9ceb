//! The folders that are the layers: their order and their line budgets.

use std::path::Path;

use crate::workspace::Crate;

pub struct Layer {
    pub folder: &'static str,
    /// The names of the layers directly below it. It may use those, and all that they may use.
    pub below: &'static [&'static str],
    /// The maximum number of production lines. Raise it only in a commit that says why.
    pub budget: Option<usize>,
}

/// Lowest first.
pub const LAYERS: &[Layer] = &[
    layer("broker/base", &[], Some(2_545)),
    layer("broker/protocol", &["base"], Some(8_985)),
    layer("broker/settings", &["protocol"], Some(9_300)),
    layer("broker/store", &["base"], Some(9_925)),
    layer("broker/auth", &["settings", "store"], Some(8_185)),
    layer("broker/state", &["protocol", "store"], Some(54_470)),
    layer("broker/core", &["auth", "state"], Some(27_935)),
    layer("broker/streams", &["state"], Some(55_155)),
    layer("broker/services", &["core", "streams"], Some(11_025)),
    layer("broker/server", &["services"], Some(9_885)),
    layer("operator", &["auth", "state"], None),
    layer("operator/weir", &["server", "operator"], None),
    layer("broker/sim", &["streams"], None),
    layer("broker/fuzz", &["auth", "streams"], None),
    layer("e2e", &["weir", "sim"], None),
];

pub const fn layer(
    folder: &'static str,
    below: &'static [&'static str],
    budget: Option<usize>,
) -> Layer {
    Layer {
        folder,
        below,
        budget,
    }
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
