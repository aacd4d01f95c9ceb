//! Transfers an account JWT that exceeds `max_payload`, as messages of the form `OFFSET TOTAL TEXT`.

/// The subject in the system account. The last piece gets the response to an update, and the others an empty one.
pub const SUBJECT: &str = "$SYS._CLAIMS.PIECE";
/// The longest `OFFSET TOTAL ` of a valid token.
const PREFIX_BYTES: usize = 16;

/// Splits a token into messages that fit `max_payload`.
pub fn split(token: &[u8], max_payload: usize) -> Vec<Vec<u8>> {
    let step = max_payload.saturating_sub(PREFIX_BYTES).max(1);
    let prefixes = (0..).map(|index: usize| format!("{} {} ", index * step, token.len()));
    let pieces = prefixes.zip(token.chunks(step));
    Vec::from_iter(pieces.map(|(prefix, text)| [prefix.as_bytes(), text].concat()))
}

/// Adds a piece to `token`, and returns whether that completes it. Returns `None` if the piece is invalid or out of order.
pub fn append(token: &mut String, piece: &str) -> Option<bool> {
    let (offset, rest) = piece.split_once(' ')?;
    let (total, text) = rest.split_once(' ')?;
    let (offset, total): (usize, usize) = (offset.parse().ok()?, total.parse().ok()?);
    if offset == 0 {
        token.clear();
    }
    if offset != token.len() || offset + text.len() > total || total > super::TOKEN_SIZE_MAX {
        return None;
    }
    token.push_str(text);
    Some(token.len() == total)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jwt::TOKEN_SIZE_MAX;

    #[test]
    fn tokens_up_to_the_largest_arrive_after_an_abandoned_transfer() {
        for max_payload in [700, 65_536] {
            for length in [1, 684, 685, 1368, TOKEN_SIZE_MAX] {
                let token: String = ('a'..='z').cycle().take(length).collect();
                let pieces = split(token.as_bytes(), max_payload);
                let mut received = "abandoned".to_owned();
                for (index, piece) in pieces.iter().enumerate() {
                    assert!(piece.len() <= max_payload);
                    let outcome = append(&mut received, &String::from_utf8_lossy(piece));
                    assert_eq!(outcome, Some(index + 1 == pieces.len()));
                }
                assert_eq!(received, token);
            }
        }
    }

    #[test]
    fn invalid_and_misplaced_pieces_are_refused() {
        for piece in [
            "",
            "2 4",
            "x 4 c",
            "1 4 c",
            "3 4 c",
            "2 4 cde",
            "2 1048577 c",
        ] {
            let mut received = "ab".to_owned();
            assert_eq!(append(&mut received, piece), None, "{piece}");
            assert_eq!(received, "ab");
        }
    }
}
