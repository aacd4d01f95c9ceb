//! The refusal of an account JWT that is not newer than its account's deletion. It names the time of the deletion, so
//! that the issuer can date its next JWT after it.

const PREFIX: &str = "the account was deleted after this jwt was issued; to restore it, issue its jwt again with any edit, \
    such as `nsc edit account --name NAME --tag restored`, and push that; its issue time must be after Unix time ";

/// The reason that a server gives for such a refusal.
pub fn refusal(deleted_at_s: i64) -> String {
    format!("{PREFIX}{deleted_at_s}")
}

/// The time of the deletion, if a server's error description ends with such a refusal.
pub fn time_in(description: &str) -> Option<i64> {
    description.split_once(PREFIX)?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_names_a_time() {
        let description = format!("jwt update resulted in error - {}", refusal(17));
        assert_eq!(time_in(&description), Some(17));
        assert_eq!(time_in("jwt store is full"), None);
    }
}
