//! The pull requests that wait at a leader on another server, which the next leader has to tell.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::peer::Reader;

/// What a replica knows of the leader's readers, by consumer.
#[derive(Default)]
pub struct RemotePulls(Mutex<BTreeMap<String, Vec<Reader>>>);

impl RemotePulls {
    pub fn note(&self, consumer: String, readers: Vec<Reader>) {
        let mut known = self.0.lock();
        match readers.is_empty() {
            true => known.remove(&consumer),
            false => known.insert(consumer, readers),
        };
    }

    /// The leader has told them itself that it leads no more.
    pub fn clear(&self) {
        self.0.lock().clear();
    }

    pub fn take(&self, now_ns: i64) -> Vec<Reader> {
        let known = std::mem::take(&mut *self.0.lock());
        let waits = |reader: &Reader| reader.expires_ns.is_none_or(|expires| expires > now_ns);
        known.into_values().flatten().filter(waits).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(reply: &str, expires_ns: Option<i64>) -> Reader {
        let reply = reply.to_owned();
        Reader { reply, expires_ns }
    }

    #[test]
    fn who_still_waits_is_known_once() {
        let readers = RemotePulls::default();
        readers.note(
            "a".into(),
            vec![reader("old", Some(5)), reader("new", None)],
        );
        readers.note("b".into(), vec![reader("late", Some(11))]);
        readers.note("c".into(), vec![reader("served", None)]);
        readers.note("c".into(), Vec::new());
        assert_eq!(
            readers.take(10),
            [reader("new", None), reader("late", Some(11))]
        );
        assert_eq!(readers.take(10), []);
    }
}
