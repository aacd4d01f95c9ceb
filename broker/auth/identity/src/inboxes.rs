//! The subjects on which clients receive replies.
//!
//! An inbox is a prefix, a random token, and often more tokens. The official clients subscribe to the whole subject, or
//! with a wildcard after the random token. Only a subscription that reads the replies of others needs a wildcard earlier.

/// The prefix of the operator's own connections, which a grant of `_INBOX.>` does not cover.
pub const TOOLS_PREFIX: &str = "_INBOX_weir";
/// A User's private prefix is this and one more token.
pub const USERS_PREFIX: &str = "_INBOX_user";
/// The start of every prefix.
pub const COMMON_PREFIX: &str = "_INBOX";
/// The length of the random token in the inboxes of the official clients.
const RANDOM_TOKEN_BYTES: usize = 22;

/// The inboxes that begin with one token.
struct Family {
    subjects: &'static str,
    /// The number of tokens up to and including the random one.
    naming_tokens: usize,
}

const FAMILIES: [Family; 4] = [
    Family {
        subjects: "_INBOX.>",
        naming_tokens: 2,
    },
    Family {
        subjects: "_INBOX_weir.>",
        naming_tokens: 2,
    },
    Family {
        subjects: "_INBOX_user.>",
        naming_tokens: 3,
    },
    Family {
        subjects: "_INBOX_bridge.>",
        naming_tokens: 3,
    },
];

/// Filters that together match every inbox.
pub fn all() -> impl Iterator<Item = &'static str> {
    FAMILIES.iter().map(|family| family.subjects)
}

/// Whether a subject or filter matches nothing but inboxes.
#[inline]
pub fn contain(subject: &[u8]) -> bool {
    subject.starts_with(COMMON_PREFIX.as_bytes())
        && all().any(|inboxes| subject::is_subset(subject, inboxes.as_bytes()))
}

/// Whether a subject or filter has the form of an inbox under a prefix that its client chose. Subjects that begin with
/// `$` are the server's own.
pub fn has_custom_prefix(subject: &[u8]) -> bool {
    let is_random = |token: &[u8]| {
        token.len() == RANDOM_TOKEN_BYTES && token.iter().all(u8::is_ascii_alphanumeric)
    };
    !subject.starts_with(b"$")
        && !subject.starts_with(COMMON_PREFIX.as_bytes())
        && subject::tokens(subject).skip(1).any(is_random)
}

/// Whether a filter matches inboxes whose random token it does not name.
pub fn are_spanned_by(filter: &[u8]) -> bool {
    FAMILIES.iter().any(|family| {
        let mut naming = subject::tokens(filter).take(family.naming_tokens);
        subject::overlaps(filter, family.subjects.as_bytes())
            && naming.any(|token| !subject::is_literal(token))
    })
}
