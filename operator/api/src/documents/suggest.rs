//! Guesses what a misspelt name was meant to be.

const DISTANCE_MAX: usize = 2;

/// `, did you mean "x"?` for the name that is closest, or nothing.
pub(super) fn did_you_mean<'a>(found: &str, known: impl Iterator<Item = &'a str>) -> String {
    let closest = known
        .filter_map(|name| Some((typos(found, name)?, name)))
        .min();
    match closest {
        Some((_, name)) => format!(", did you mean {name:?}?"),
        None => String::new(),
    }
}

pub(super) fn is_close(found: &str, name: &str) -> bool {
    typos(found, name).is_some()
}

/// The edit distance, ignoring case, if it is small enough for a typo.
fn typos(found: &str, name: &str) -> Option<usize> {
    let allowed = DISTANCE_MAX.min(found.chars().count() / 3 + 1);
    if found.len().abs_diff(name.len()) > allowed * char::MAX.len_utf8() {
        return None;
    }
    let distance = strsim::osa_distance(&found.to_lowercase(), &name.to_lowercase());
    (distance <= allowed).then_some(distance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_closest_name_is_suggested() {
        let known = ["maxAge", "maxBytes", "streams"];
        let check = |found: &str, hint: &str| {
            assert_eq!(did_you_mean(found, known.into_iter()), hint);
        };
        check("maxage", ", did you mean \"maxAge\"?");
        check("maxAges", ", did you mean \"maxAge\"?");
        check("maxBites", ", did you mean \"maxBytes\"?");
        check("stream", ", did you mean \"streams\"?");
        check("compression", "");
        check("", "");
    }
}
