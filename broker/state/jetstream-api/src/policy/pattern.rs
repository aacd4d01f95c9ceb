//! Patterns of names, in which `*` matches any run of characters.

/// The text before the first `*`, between the first and the last, and after the last. `None` for a plain name.
fn parts(pattern: &str) -> Option<(&str, &str, &str)> {
    let (head, rest) = pattern.split_once('*')?;
    let (middle, tail) = rest.rsplit_once('*').unwrap_or(("", rest));
    Some((head, middle, tail))
}

pub fn matches(pattern: &str, name: &str) -> bool {
    let Some((head, middle, tail)) = parts(pattern) else {
        return pattern == name;
    };
    let Some(inner) = name.strip_prefix(head).and_then(|it| it.strip_suffix(tail)) else {
        return false;
    };
    let mut pieces = middle.split('*');
    let rest = pieces.try_fold(inner, |rest, piece| Some(rest.split_once(piece)?.1));
    rest.is_some()
}

/// Whether some name matches both patterns.
pub fn overlap(one: &str, other: &str) -> bool {
    match (parts(one), parts(other)) {
        (None, _) => matches(other, one),
        (_, None) => matches(one, other),
        // A name can contain the middle parts of both, one after the other.
        (Some((head, _, tail)), Some((other_head, _, other_tail))) => {
            (head.starts_with(other_head) || other_head.starts_with(head))
                && (tail.ends_with(other_tail) || other_tail.ends_with(tail))
        }
    }
}

/// The texts with which every matching name begins and ends. A plain name is its own beginning.
pub fn ends(pattern: &str) -> [&str; 2] {
    parts(pattern).map_or([pattern, ""], |(head, _, tail)| [head, tail])
}

/// Orders patterns from general to specific: by their fixed characters, and a plain name last.
pub fn specificity(pattern: &str) -> (bool, usize) {
    let fixed = pattern.chars().filter(|it| *it != '*').count();
    (!pattern.contains('*'), fixed)
}

/// A text with which every matching name begins or ends. It is the pattern's key in an index.
pub fn anchor(pattern: &str) -> &str {
    match parts(pattern) {
        None => pattern,
        Some((head, _, tail)) if head.len() >= tail.len() => head,
        Some((_, _, tail)) => tail,
    }
}

/// The anchors of all patterns that can match a name: its prefixes and suffixes.
pub fn anchors_of(name: &str) -> impl Iterator<Item = &str> {
    let halves = name.char_indices().map(|(at, _)| name.split_at(at));
    halves.flat_map(|(prefix, suffix)| [prefix, suffix])
}
