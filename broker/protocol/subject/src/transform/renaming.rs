//! Renamings: transforms that lose nothing, and so can be undone.

use super::{Function, Transform, TransformError, function};

/// Another name for every subject of a filter, and the way back.
#[derive(Clone, Debug)]
pub struct Renaming {
    there: Transform,
    back: Transform,
}

impl Renaming {
    /// Names the subjects that `from` matches after `to`. In `to` the wildcards of `from` are `$1`
    /// or `{{wildcard(1)}}`, each of them once; plain `*` stand for them in their order.
    pub fn new(from: &str, to: &str) -> Result<Renaming, TransformError> {
        let (there, pattern, original) = resolve(from, to)?;
        let mut back = Transform::new(&pattern, &original)?;
        // A token of `from` that looks like a function is text. Evaluated, it would lead outside what was exported.
        for (function, token) in back.destination.iter_mut().flatten().zip(from.split('.')) {
            if !matches!(token, "*" | ">") {
                *function = Function::Literal(token.to_owned());
            }
        }
        Ok(Renaming { there, back })
    }

    /// Lets every subject of the filter `to` stand for the literal subject `from`, whose new name is the filter itself.
    pub fn of_literal(from: &str, to: &str) -> Result<Renaming, TransformError> {
        let constant = |source: &str, destination: &str| {
            Transform::new(source, "").map(|transform| Transform {
                destination: Some(vec![Function::Literal(destination.to_owned())]),
                ..transform
            })
        };
        Ok(Renaming {
            there: constant(from, to)?,
            back: constant(to, from)?,
        })
    }

    /// The same, but that the first number in `to` says which wildcard of `to` is the first one of `from`, and so on. It
    /// matters where three change places or more: nats-server reads the names of imported services this way, of streams
    /// the other.
    pub fn of_service(from: &str, to: &str) -> Result<Renaming, TransformError> {
        let (_, pattern, original) = resolve(from, to)?;
        let tokens = from.split('.').zip(original.split('.'));
        let mut numbers = tokens.filter(|(old, _)| *old == "*").map(|(_, new)| new);
        let to: Vec<&str> = pattern
            .split('.')
            .map(|token| match token {
                "*" => numbers.next().unwrap_or(token),
                token => token,
            })
            .collect();
        Renaming::new(from, &to.join("."))
    }

    /// The filter of the new names.
    pub fn new_names(&self) -> &[u8] {
        self.back.source.as_bytes()
    }

    /// The new name of a subject, or of a filter all of whose subjects are renamed.
    pub fn rename(&self, old: &[u8]) -> Option<Vec<u8>> {
        self.there.apply(old, 0)
    }

    /// The old name behind a new one; also of filters.
    pub fn undo(&self, new: &[u8]) -> Option<Vec<u8>> {
        self.back.apply(new, 0)
    }
}

/// The way from `from` to `to`, the filter of the new names, and `from` in terms of their wildcards.
fn resolve(from: &str, to: &str) -> Result<(Transform, String, String), TransformError> {
    let to = numbered(to, |wildcard| wildcard);
    let there = Transform::new(from, &to)?;
    let functions = there.destination.as_deref().unwrap_or_default();
    let used: Option<Vec<usize>> = functions
        .iter()
        .filter(|function| !function.is_plain())
        .map(|function| function.as_wildcard())
        .collect();
    let used =
        used.ok_or_else(|| function::refuse(&to, "only wildcard functions are reversible"))?;
    let mut sorted = used.clone();
    sorted.sort_unstable();
    if !sorted.iter().copied().eq(1..=there.wildcards.len()) {
        let reason = "not using all of the token wildcard(s)";
        return Err(function::refuse(&to, reason));
    }
    let pattern: Vec<&str> = to
        .split('.')
        .zip(functions)
        .map(|(token, function)| match function.as_wildcard() {
            Some(_) => "*",
            None => token,
        })
        .collect();
    let original = numbered(from, |wildcard| {
        let place = used.iter().position(|index| *index == wildcard);
        place.map_or(0, |place| place + 1)
    });
    Ok((there, pattern.join("."), original))
}

/// Replaces each `*` with `$` and the `number` of its position among them, which counts from 1.
fn numbered(filter: &str, number: impl Fn(usize) -> usize) -> String {
    let mut wildcard = 0;
    let tokens: Vec<String> = filter
        .split('.')
        .map(|token| match token {
            "*" => {
                wildcard += 1;
                format!("${}", number(wildcard))
            }
            token => token.to_owned(),
        })
        .collect();
    tokens.join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renaming_goes_both_ways() {
        let cases = [
            ("map.*.*", "mapped.$2.$1", "map.a.b", "mapped.b.a"),
            ("map.*.>", "x.{{wildcard(1)}}.y.>", "map.a.b.c", "x.a.y.b.c"),
            ("req", "local.req", "req", "local.req"),
            ("pre.>", "from.b.pre.>", "pre.a.b", "from.b.pre.a.b"),
            ("a.*.*", "b.*.*", "a.1.2", "b.1.2"),
            ("map.*.*", "mapped.$2.$1", "map.*.1", "mapped.1.*"),
            ("pre.>", "p.>", "pre.>", "p.>"),
            ("{{split(1,-)}}.*", "b.*", "{{split(1,-)}}.x-y", "b.x-y"),
        ];
        for (from, to, old, new) in cases {
            let renaming = Renaming::new(from, to).unwrap();
            let renamed = renaming.rename(old.as_bytes());
            assert_eq!(renamed.as_deref(), Some(new.as_bytes()), "{from} {to}");
            let back = renaming.undo(new.as_bytes());
            assert_eq!(back.as_deref(), Some(old.as_bytes()), "{from} {to}");
        }
        let renaming = Renaming::new("map.*.*", "mapped.$2.$1").unwrap();
        assert_eq!(renaming.new_names(), b"mapped.*.*");
        assert_eq!(renaming.undo(b"other.1.2"), None);
    }

    #[test]
    fn a_service_is_renamed_from_its_own_side() {
        let cases = [
            ("a.*.*.*", "b.$2.$3.$1", "b.1.2.3", "a.2.3.1"),
            ("a.*.*.>", "$2.b.$1.>", "1.b.2.3.4", "a.2.1.3.4"),
            ("a", "b", "b", "a"),
        ];
        for (from, to, new, old) in cases {
            let renaming = Renaming::of_service(from, to).unwrap();
            let undone = renaming.undo(new.as_bytes());
            assert_eq!(undone.as_deref(), Some(old.as_bytes()), "{from} {to}");
            let renamed = renaming.rename(old.as_bytes());
            assert_eq!(renamed.as_deref(), Some(new.as_bytes()), "{from} {to}");
        }
    }

    #[test]
    fn what_loses_something_is_refused() {
        for (from, to) in [
            ("a.*.*", "b.$1"),
            ("a.*", "b.$1.$1"),
            ("a.*", "b.{{partition(3,1)}}"),
            ("a", "b.*"),
            ("a.>", "b"),
        ] {
            assert!(Renaming::new(from, to).is_err(), "{from} to {to}");
        }
    }
}
