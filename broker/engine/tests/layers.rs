//! The crate's modules depend on each other in one direction only.

use std::path::Path;

/// Each may use those before it.
const ORDER: &str = "blocking memory bus clock encrypt executions foreign format level random tasks batches archive env \
                     meta peer replica leader identity cluster recovery health federation router api engine testing lib";

fn check(path: &Path, layer: &str) {
    if path.is_dir() {
        return path
            .read_dir()
            .unwrap()
            .for_each(|entry| check(&entry.unwrap().path(), layer));
    }
    if path.ends_with("tests.rs") {
        return;
    }
    let rank = |name: &str| ORDER.split(' ').position(|known| known == name);
    let own = rank(layer).unwrap_or_else(|| panic!("{layer} has no place in the order"));
    let source = std::fs::read_to_string(path).unwrap();
    let code = source
        .lines()
        .take_while(|line| *line != "mod tests {")
        .filter(|line| !line.trim().starts_with("//"));
    for used in code.flat_map(|line| line.split("crate::").skip(1)) {
        let module = used
            .split(|letter: char| !letter.is_alphanumeric())
            .next()
            .unwrap();
        // What is not a module is exported by the top layer.
        assert!(
            rank(module).or(rank("engine")) <= Some(own),
            "{} uses crate::{used}",
            path.display()
        );
    }
}

#[test]
fn no_module_uses_a_higher_one() {
    for entry in Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("src")
        .read_dir()
        .unwrap()
    {
        let path = entry.unwrap().path();
        check(&path, path.file_stem().unwrap().to_str().unwrap());
    }
}
