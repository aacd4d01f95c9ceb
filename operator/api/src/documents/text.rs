//! Decodes a file and splits it into documents.

use serde::de::IgnoredAny;

use super::{Position, Problem};

const START: Position = Position { line: 1, column: 1 };

/// The text of one document of a file.
pub(super) struct Document<'a> {
    pub(super) text: &'a str,
    pub(super) start: Position,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. Every line ending becomes `\n`.
pub(super) fn decode(bytes: &[u8], notes: &mut Vec<Problem>) -> Result<String, Problem> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, _) = bytes.as_chunks::<2>();
        String::from_utf16_lossy(&pairs.iter().copied().map(unit).collect::<Vec<_>>())
    };
    let text = match bytes {
        [0xFF, 0xFE, ..] => utf16(u16::from_le_bytes),
        [0xFE, 0xFF, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    // Concatenating files leaves byte order marks at the start of lines.
    let text = text
        .trim_start_matches('\u{feff}')
        .replace("\r\n", "\n")
        .replace('\r', "\n")
        .replace("\n\u{feff}", "\n");
    let is_control = |letter: char| letter < ' ' && !matches!(letter, '\n' | '\t');
    if let Some(index) = text.find(is_control) {
        let message = format!(
            "control character U+{:04X}; remove it, or save the file as UTF-8 text",
            text.as_bytes()[index]
        );
        return Err(Problem::at(after(START, &text[..index]), message));
    }
    if let Some(index) = text.find(char::REPLACEMENT_CHARACTER) {
        let message = "invalid UTF-8 is read as U+FFFD, as kubectl does; save the file as UTF-8";
        notes.push(Problem::at(after(START, &text[..index]), message));
    }
    Ok(text)
}

/// Documents end before a line that starts with `---`, and after a JSON object.
pub(super) fn documents(text: &str) -> impl Iterator<Item = Document<'_>> {
    let (mut rest, mut next) = (text, START);
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let end = json_end(rest).unwrap_or_else(|| yaml_end(rest));
        let (text, start) = (&rest[..end], next);
        (rest, next) = (&rest[end..], after(start, text));
        Some(Document { text, start })
    })
}

fn json_end(text: &str) -> Option<usize> {
    if !text.trim_start().starts_with('{') {
        return None;
    }
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    Some(values.byte_offset())
}

fn yaml_end(text: &str) -> usize {
    let mut end = 0;
    let mut follows_directive = false;
    for line in text.split_inclusive('\n') {
        if end > 0 && is_separator(line) && !follows_directive {
            break;
        }
        if !line.trim().is_empty() && !line.starts_with('#') {
            follows_directive = line.starts_with('%');
        }
        end += line.len();
    }
    end
}

fn is_separator(line: &str) -> bool {
    line.strip_prefix("---")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(char::is_whitespace))
}

/// The position behind a text that begins at `start`.
fn after(start: Position, text: &str) -> Position {
    match text.rsplit_once('\n') {
        Some((_, last)) => Position {
            line: start.line + text.matches('\n').count(),
            column: last.chars().count() + 1,
        },
        None => Position {
            line: start.line,
            column: start.column + text.chars().count(),
        },
    }
}
