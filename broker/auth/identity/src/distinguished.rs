//! Names as certificates have them, such as `CN=ann,O=Example`.

/// A distinguished name, the most specific part first. Types of attributes are compared in any case,
/// and the order within a part does not count (RFC 4517).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DistinguishedName {
    /// Each part has one attribute, seldom more: a type in upper case, and its value. In order.
    parts: Vec<Vec<(String, String)>>,
}

impl DistinguishedName {
    pub fn new(mut parts: Vec<Vec<(String, String)>>) -> DistinguishedName {
        for part in &mut parts {
            for (kind, _) in part.iter_mut() {
                kind.make_ascii_uppercase();
            }
            part.sort_unstable();
        }
        DistinguishedName { parts }
    }

    /// Reads the notation of RFC 4514. `None` for other text.
    pub fn parse(text: &str) -> Option<DistinguishedName> {
        let mut parts = vec![Vec::new()];
        let mut rest = text;
        loop {
            let (kind, after) = rest.split_once('=')?;
            if kind.trim().is_empty() || after.starts_with('#') {
                return None;
            }
            let (value, end) = value(after)?;
            parts.last_mut()?.push((kind.trim().to_owned(), value));
            match end {
                None => return Some(DistinguishedName::new(parts)),
                Some((',', after)) => {
                    parts.push(Vec::new());
                    rest = after;
                }
                Some((_, after)) => rest = after,
            }
        }
    }

    /// Whether both have the same parts, in whatever order.
    pub fn has_parts_of(&self, other: &DistinguishedName) -> bool {
        let sorted = |name: &DistinguishedName| {
            let mut parts = name.parts.clone();
            parts.sort_unstable();
            parts
        };
        sorted(self) == sorted(other)
    }
}

/// What stands behind a value: the separator, and the text after it.
type End<'a> = Option<(char, &'a str)>;

/// A value without its escapes and the blanks around it, and what follows.
fn value(text: &str) -> Option<(String, End<'_>)> {
    let mut value = Vec::new();
    // Escaped blanks at the end belong to the value.
    let mut kept = 0;
    let mut chars = text.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            ',' | '+' => {
                value.truncate(kept);
                let value = String::from_utf8(value).ok()?;
                return Some((value, Some((char, &text[at + 1..]))));
            }
            '\\' => {
                let (_, escaped) = chars.next()?;
                if " \"#+,;<=>\\".contains(escaped) {
                    value.push(escaped as u8);
                } else {
                    let (high, low) = (escaped.to_digit(16)?, chars.next()?.1.to_digit(16)?);
                    value.push(u8::try_from(high * 16 + low).ok()?);
                }
                kept = value.len();
            }
            ' ' if value.is_empty() => {}
            _ => {
                value.extend(char.encode_utf8(&mut [0; 4]).bytes());
                if char != ' ' {
                    kept = value.len();
                }
            }
        }
    }
    value.truncate(kept);
    Some((String::from_utf8(value).ok()?, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> DistinguishedName {
        DistinguishedName::parse(text).unwrap_or_else(|| panic!("{text:?} is a name"))
    }

    #[test]
    fn notations_of_one_name_are_equal() {
        let ann = name("CN=ann,O=Example");
        assert_eq!(name("cn = ann , o= Example "), ann);
        assert_ne!(name("CN=Ann,O=Example"), ann);
        assert_ne!(name("O=Example,CN=ann"), ann);
        assert!(name("O=Example,CN=ann").has_parts_of(&ann));
        assert!(!name("CN=ann").has_parts_of(&ann));
        assert_eq!(name("CN=ann+UID=1,O=x"), name("uid=1+cn=ann,O=x"));
        assert_ne!(name("CN=ann,UID=1,O=x"), name("CN=ann+UID=1,O=x"));
    }

    #[test]
    fn escapes() {
        let part = |value: &str| DistinguishedName::new(vec![vec![("O".into(), value.into())]]);
        assert_eq!(name(r"O=Example\, Inc."), part("Example, Inc."));
        assert_eq!(name(r"O=\c3\a4\20"), part("ä "));
        assert_eq!(name(r"O= \ x\  "), part(" x "));
        for wrong in [
            "", "ann", "CN=ann,", "=ann", "CN=#0401", r"CN=\x", r"CN=\c3",
        ] {
            assert_eq!(DistinguishedName::parse(wrong), None, "{wrong:?}");
        }
    }
}
