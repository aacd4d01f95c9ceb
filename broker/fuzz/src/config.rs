//! A configuration file, which may include itself and use variables of the environment.

use std::io;
use std::path::Path;

use settings::flags::Flags;
use settings::{Options, Source};

pub(crate) const FILE: &str = "weir.conf";
/// Variables that refer to others, to a list and to themselves.
const ENVIRONMENT: [(&str, &str); 4] = [
    ("A", "$B"),
    ("B", "[1, 2]"),
    ("C", "$C"),
    ("D", "{ a: $A }"),
];

pub fn check(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else {
        return;
    };
    check_again(text);
    let flags = Flags {
        config_file: Some(FILE.into()),
        ..Flags::default()
    };
    with_source(text, |source| Options::check(&flags, source).map(drop)).ok();
}

/// A file that can be read can be written, and then says the same.
fn check_again(text: &str) {
    let Ok(map) = with_source(text, |source| settings::parse(Path::new(FILE), source)) else {
        return;
    };
    let written = map.to_string();
    let again = with_source(&written, |source| settings::parse(Path::new(FILE), source));
    let again = again.unwrap_or_else(|problems| panic!("{problems} in\n{written}"));
    assert_eq!(again.digest(), map.digest(), "{written}");
}

/// The files there are: the one with the text, and an empty one for each that ends in `.pem`.
pub(crate) fn with_source<T>(text: &str, read: impl FnOnce(&Source<'_>) -> T) -> T {
    let read_file = |path: &Path| match path.extension() {
        _ if path == Path::new(FILE) => Ok(text.to_owned()),
        Some(extension) if extension == "pem" => Ok(String::new()),
        _ => Err(io::ErrorKind::NotFound.into()),
    };
    let environment = |name: &str| {
        let found = ENVIRONMENT.iter().find(|(variable, _)| *variable == name);
        found.map(|(_, value)| value.to_string())
    };
    read(&Source {
        read_file: &read_file,
        environment: &environment,
    })
}
