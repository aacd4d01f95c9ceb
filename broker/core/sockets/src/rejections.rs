//! Counts rejected logins and operations by account and cause, with the latest example of each.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::Mutex;

/// Beyond this many pairs of account and cause, further accounts count as [`OTHER_ACCOUNTS`].
const ENTRIES_MAX: usize = 400;
const OTHER_ACCOUNTS: &str = "other";
/// An example has text of the client's, so it is cut to this many characters.
const EXAMPLE_CHARS_MAX: usize = 400;

#[derive(Clone, Debug)]
pub struct Rejection {
    pub account: String,
    pub cause: &'static str,
    pub count: u64,
    pub last: Instant,
    pub example: String,
}

#[derive(Default)]
pub struct Rejections(Mutex<BTreeMap<(String, &'static str), Rejection>>);

impl Rejections {
    /// `example` is called at most once a second for each entry.
    pub fn record(&self, account: &str, cause: &'static str, example: impl FnOnce() -> String) {
        let (mut all, now) = (self.0.lock(), Instant::now());
        let mut key = (account.to_owned(), cause);
        if all.len() >= ENTRIES_MAX && !all.contains_key(&key) {
            key.0 = OTHER_ACCOUNTS.to_owned();
        }
        let entry = all.entry(key).or_insert_with_key(|(account, _)| Rejection {
            account: account.clone(),
            cause,
            count: 0,
            last: now,
            example: String::new(),
        });
        entry.count += 1;
        if entry.count == 1 || now.duration_since(entry.last).as_secs() > 0 {
            entry.example = example().chars().take(EXAMPLE_CHARS_MAX).collect();
            entry.last = now;
        }
    }

    pub fn all(&self) -> Vec<Rejection> {
        self.0.lock().values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_beyond_the_limit_share_an_entry() {
        let rejections = Rejections::default();
        for number in (0..ENTRIES_MAX + 5).chain([0]) {
            rejections.record(&number.to_string(), "expired", || "é".repeat(1000));
        }
        let all = rejections.all();
        let count = |account| all.iter().find(|it| it.account == account).unwrap().count;
        assert_eq!(
            (all.len(), count("0"), count(OTHER_ACCOUNTS)),
            (ENTRIES_MAX + 1, 2, 5)
        );
        assert_eq!(all[0].example.chars().count(), EXAMPLE_CHARS_MAX);
    }
}
