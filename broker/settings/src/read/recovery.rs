//! `recovery`, within `jetstream`.

use super::{Reader, set};
use crate::options::{Rebuild, Recovery};
use crate::value::Entry;

const ID_DIGITS: usize = 16;

impl Reader<'_> {
    pub fn recovery(&mut self, entry: &Entry) -> Option<Recovery> {
        let mut recovery = Recovery::default();
        let (mut cluster_id, mut survivor) = (None, None);
        for entry in &self.map(entry)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "cluster_id" => {
                    let text = self.string(entry)?;
                    cluster_id = Some(self.cluster_id(entry, &text)?);
                }
                "survivor" => set(&mut survivor, self.text(entry)),
                "fenced" => {
                    for text in self.strings(entry)? {
                        recovery.fenced.insert(self.cluster_id(entry, &text)?);
                    }
                }
                _ => self.unknown(entry),
            }
        }
        if cluster_id.is_some() != survivor.is_some() {
            let reason = "cluster_id and survivor must be set together".to_owned();
            self.problem(&entry.position, reason);
            return None;
        }
        recovery.fenced.extend(cluster_id);
        recovery.rebuild = cluster_id
            .zip(survivor)
            .map(|(cluster_id, survivor)| Rebuild {
                cluster_id,
                survivor,
            });
        Some(recovery)
    }

    fn cluster_id(&mut self, entry: &Entry, text: &str) -> Option<u64> {
        let is_valid = text.len() == ID_DIGITS && text.chars().all(|c| c.is_ascii_hexdigit());
        if !is_valid {
            let reason = format!(
                "invalid cluster ID {text:?}: expected the {ID_DIGITS} hex digits that /quorumz shows"
            );
            self.problem(&entry.position, reason);
            return None;
        }
        u64::from_str_radix(text, 16).ok()
    }
}
