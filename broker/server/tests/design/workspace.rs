//! Reads the crates of the repository, or sources that a test plants.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use crate::tokens::{self, Kind, Token};

pub fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

pub static CRATES: LazyLock<Vec<Crate>> = LazyLock::new(|| {
    let manifest = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    // The excluded crates are workspaces of their own.
    let lists = ["\nmembers = [", "\nexclude = ["].map(|key| {
        let (_, rest) = manifest.split_once(key).expect(key);
        rest.split_once(']').expect("the list ends").0
    });
    let directories = lists.iter().flat_map(|it| it.split('"').skip(1).step_by(2));
    directories.map(|it| read_crate(Path::new(it))).collect()
});

pub struct Crate {
    /// The name of its directory, which is also the name that other crates use for it.
    pub name: String,
    /// Relative to the repository.
    pub directory: PathBuf,
    pub manifest: String,
    /// The library and the programs. The first file of each is its root.
    pub targets: Vec<Vec<File>>,
}

pub struct File {
    /// The path below `src`.
    pub path: String,
    /// The path of the module, which is empty for the root.
    pub module: Vec<String>,
    pub code: Vec<Token>,
    pub comments: Vec<Token>,
}

impl File {
    pub fn top_level_module(&self) -> Option<&str> {
        self.module.first().map(String::as_str)
    }
}

impl Crate {
    pub fn files(&self) -> impl Iterator<Item = &File> {
        self.targets.iter().flatten()
    }

    /// A library of these files, which are given by path and content.
    pub fn planted(directory: &str, files: &[(&str, &str)]) -> Self {
        let read = |path: &Path| {
            let file = files.iter().find(|it| path == Path::new(it.0));
            file.map(|it| it.1.to_owned())
        };
        Self {
            name: directory.rsplit('/').next().unwrap().to_owned(),
            directory: directory.into(),
            manifest: read(Path::new("Cargo.toml")).unwrap_or_default(),
            targets: vec![read_module(&read, Path::new("lib.rs"), &[])],
        }
    }
}

fn read_crate(directory: &Path) -> Crate {
    let absolute = repository().join(directory);
    let source = absolute.join("src");
    let mut roots = vec![PathBuf::from("lib.rs"), PathBuf::from("main.rs")];
    for entry in source.join("bin").read_dir().into_iter().flatten() {
        let program = Path::new("bin").join(entry.unwrap().file_name());
        roots.extend([program.join("main.rs"), program]);
    }
    roots.retain(|root| source.join(root).is_file());
    assert!(!roots.is_empty(), "{} has no target", source.display());
    let read = |path: &Path| fs::read_to_string(source.join(path)).ok();
    Crate {
        name: directory.file_name().unwrap().display().to_string(),
        directory: directory.into(),
        manifest: fs::read_to_string(absolute.join("Cargo.toml")).unwrap(),
        targets: roots.iter().map(|it| read_module(&read, it, &[])).collect(),
    }
}

/// The file of a module, and those of its descendants.
fn read_module(
    read: &dyn Fn(&Path) -> Option<String>,
    path: &Path,
    module: &[String],
) -> Vec<File> {
    let source = read(path).unwrap_or_else(|| panic!("cannot read {}", path.display()));
    let tokens = tokens::without_tests(&source).into_iter();
    let (comments, code): (Vec<_>, Vec<_>) = tokens.partition(|it| it.kind == Kind::Comment);
    let directory = match module.is_empty() || path.ends_with("mod.rs") {
        true => path.with_file_name(""),
        false => path.with_extension(""),
    };
    let mut files = Vec::new();
    for declaration in code.windows(3) {
        if declaration[0].text == "mod" && declaration[2].text == ";" {
            let name = declaration[1].text.clone();
            let mut child = directory.join(format!("{name}.rs"));
            if read(&child).is_none() {
                child = directory.join(&name).join("mod.rs");
            }
            files.extend(read_module(read, &child, &[module, &[name]].concat()));
        }
    }
    let own = File {
        path: path.display().to_string(),
        module: module.to_vec(),
        code,
        comments,
    };
    files.insert(0, own);
    files
}

#[test]
fn both_workspaces_are_read() {
    for name in ["primitives", "controller", "bridge"] {
        let found = CRATES.iter().find(|it| it.name == name).expect(name);
        assert!(found.files().count() > 1, "{name} has no modules");
    }
}
