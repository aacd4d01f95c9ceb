//! What settings must know of subjects: whether they are well formed, and which cover which.

/// Tokens are separated by dots and not empty, hold no white space, and `>` is the last.
pub fn is_valid(subject: &str) -> bool {
    ::subject::is_valid_subscribe(subject.as_bytes())
}

/// Whether a message could be published to it: valid and without wildcards.
pub fn is_literal(subject: &str) -> bool {
    ::subject::is_valid_publish(subject.as_bytes())
}

/// Whether everything `subject` matches is also matched by `filter`.
pub fn covers(filter: &str, subject: &str) -> bool {
    ::subject::is_subset(subject.as_bytes(), filter.as_bytes())
}

/// Whether some message matches both.
pub fn overlap(one: &str, other: &str) -> bool {
    ::subject::overlaps(one.as_bytes(), other.as_bytes())
}

/// A subject a user may have permissions for, or for subscriptions `subject queue`.
pub fn check_permission(text: &str, queues: bool) -> Result<(), String> {
    if is_valid(text) {
        return Ok(());
    }
    let mut fields = text.split_whitespace();
    match (fields.next(), fields.next(), fields.next()) {
        (Some(subject), Some(queue), None) if queues => {
            if !is_valid(subject) {
                return Err(format!("subject {subject:?} is not a valid subject"));
            }
            if !is_valid(queue) {
                return Err(format!("queue {queue:?} is not a valid queue"));
            }
            Ok(())
        }
        _ => Err(format!("subject {text:?} is not a valid subject")),
    }
}
