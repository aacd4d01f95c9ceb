//! One argument of a control line: a subject, reply subject, queue group, subscription id or account.
//!
//! Whitespace separates arguments and ends lines, so text that contains it would be read as protocol. The encoders
//! accept only [`Field`]s, which cannot contain any, wherever the text came from.

use std::borrow::Cow;
use std::fmt;
use std::ops::Deref;

/// Bytes that are not empty and contain no space, tab, CR, LF or form feed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Field<'a>(&'a [u8]);

impl<'a> Field<'a> {
    /// `None` if the text is empty or contains whitespace.
    #[inline]
    pub fn new(text: &'a [u8]) -> Option<Field<'a>> {
        (!text.is_empty() && !has_whitespace(text)).then_some(Field(text))
    }

    /// An argument that the lexer split off a line for which [`splits_into_fields`] holds.
    #[inline]
    pub(crate) fn lexed(text: &'a [u8]) -> Field<'a> {
        debug_assert!(Field::new(text).is_some());
        Field(text)
    }

    #[inline]
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }
}

impl Deref for Field<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.0
    }
}

impl fmt::Debug for Field<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.0.escape_ascii())
    }
}

/// Owned text that is checked for whitespace once, for fields that are encoded many times.
#[derive(Clone, Debug)]
pub struct FieldBuf {
    text: Box<[u8]>,
    has_whitespace: bool,
}

impl FieldBuf {
    pub fn new(text: Vec<u8>) -> FieldBuf {
        FieldBuf {
            has_whitespace: has_whitespace(&text),
            text: text.into(),
        }
    }

    /// The text from `start` on; `None` if that is empty, or if there is whitespace anywhere.
    #[inline]
    pub fn tail(&self, start: usize) -> Option<Field<'_>> {
        let tail = self.text.get(start..)?;
        (!tail.is_empty() && !self.has_whitespace).then_some(Field(tail))
    }
}

impl Deref for FieldBuf {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.text
    }
}

/// Text whose whitespace is percent-encoded: for stored subjects, which must be delivered whatever they contain.
#[derive(Clone, Debug)]
pub struct Escaped<'a>(Cow<'a, [u8]>);

impl<'a> Escaped<'a> {
    /// Allocates only if there is whitespace.
    #[inline]
    pub fn new(text: &'a [u8]) -> Escaped<'a> {
        match has_whitespace(text) {
            false => Escaped(Cow::Borrowed(text)),
            true => Escaped(Cow::Owned(percent_encode(text))),
        }
    }

    /// `None` if the text is empty.
    #[inline]
    pub fn field(&self) -> Option<Field<'_>> {
        (!self.0.is_empty()).then_some(Field(&self.0))
    }
}

impl AsRef<[u8]> for Escaped<'_> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

#[cold]
fn percent_encode(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    for byte in text {
        match byte.is_ascii_whitespace() {
            true => out.extend_from_slice(format!("%{byte:02X}").as_bytes()),
            false => out.push(*byte),
        }
    }
    out
}

/// Whether the arguments of a line contain no whitespace other than the blanks that separate them.
#[inline]
pub(crate) fn splits_into_fields(args: &[u8]) -> bool {
    !may_have_below(args, b' ') || !args.iter().any(|byte| b"\r\n\x0c".contains(byte))
}

#[inline]
fn has_whitespace(text: &[u8]) -> bool {
    may_have_below(text, b'!') && text.iter().any(u8::is_ascii_whitespace)
}

/// False only if no byte is below `bound`. Tests eight bytes at a time, because it runs for every message.
#[inline]
fn may_have_below(text: &[u8], bound: u8) -> bool {
    let has_below = |eight: &[u8; 8]| crate::lexer::bytes_below(*eight, bound) != 0;
    text.last_chunk::<8>()
        .is_none_or(|last| has_below(last) || text.as_chunks::<8>().0.iter().any(has_below))
}

#[cfg(test)]
pub(crate) fn field(text: &(impl AsRef<[u8]> + ?Sized)) -> Field<'_> {
    Field::new(text.as_ref()).expect("the text is a field")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whitespace_is_found_at_every_position_and_nothing_else_is_refused() {
        assert_eq!(Field::new(b""), None);
        for (len, byte) in (1..26).flat_map(|len| (0..=u8::MAX).map(move |byte| (len, byte))) {
            for position in 0..len {
                let mut text = vec![b'a'; len];
                text[position] = byte;
                let is_valid = !b" \t\r\n\x0c".contains(&byte);
                assert_eq!(Field::new(&text).is_some(), is_valid, "{text:?}");
                assert_eq!(splits_into_fields(&text), !b"\r\n\x0c".contains(&byte));
                let escaped = Escaped::new(&text);
                assert_eq!(Field::new(escaped.as_ref()), escaped.field());
                assert_eq!(escaped.as_ref() == text, is_valid);
            }
        }
    }

    #[test]
    fn whitespace_is_percent_encoded() {
        assert_eq!(Escaped::new(b"a b\t\r\n%").as_ref(), b"a%20b%09%0D%0A%");
        assert_eq!(Escaped::new(b"").field(), None);
    }
}
