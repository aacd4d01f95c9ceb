//! Decides when edited manifests take effect.
//!
//! A file that is being saved is often valid with its end missing, and applying that would revoke credentials and
//! delete streams. So every change has to settle, and one that may be a partial save waits longer or is not applied.

use std::time::Duration;

use anyhow::ensure;
use api::ResourceId;
use reconcile::ResourceSet;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};

use crate::files::{Content, Files, Stamp};
use crate::manifests::Manifests;

/// Files are polled, because editors replace them in ways that notifications miss.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long files must stay unchanged before a removal is applied.
pub const REMOVAL_DELAY: Duration = Duration::from_secs(5);

pub struct Watch {
    files: Files,
    /// `None` while the files cannot be listed.
    stamps: Option<Vec<Stamp>>,
    state: State,
    /// The manifests that are currently applied.
    applied: Vec<Content>,
    ids: Vec<ResourceId>,
    polls: Interval,
}

enum State {
    Idle,
    Changed,
    Delayed(Instant, Vec<Content>, Box<Manifests>),
}

#[derive(Debug)]
pub enum Change {
    Apply(Box<Manifests>),
    /// To be applied after [`REMOVAL_DELAY`]. It removes these resources, or only the end of a file.
    Delayed(Vec<ResourceId>),
    /// The previous manifests stay in force.
    Rejected(anyhow::Error),
}

impl Watch {
    pub fn start(files: Files) -> anyhow::Result<(Watch, Manifests)> {
        let stamps = files.stamps().ok();
        let applied = files.read()?;
        let manifests = Manifests::parse(&applied)?;
        let mut polls = interval(POLL_INTERVAL);
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let ids = ids(&manifests.set);
        Ok((
            Watch {
                files,
                stamps,
                state: State::Idle,
                applied,
                ids,
                polls,
            },
            manifests,
        ))
    }

    /// Cancel safe.
    pub async fn next(&mut self) -> Change {
        loop {
            self.polls.tick().await;
            if let Some(change) = self.poll(Instant::now()) {
                return change;
            }
        }
    }

    fn poll(&mut self, now: Instant) -> Option<Change> {
        if self.restamp() {
            return None;
        }
        match std::mem::replace(&mut self.state, State::Idle) {
            State::Idle => None,
            State::Changed => {
                let contents = self.files.read();
                if self.restamp() {
                    return None;
                }
                let change = contents.and_then(|contents| self.review(contents, now));
                Some(change.unwrap_or_else(Change::Rejected))
            }
            State::Delayed(until, contents, manifests) if now >= until => {
                Some(self.apply(contents, manifests))
            }
            delayed @ State::Delayed(..) => {
                self.state = delayed;
                None
            }
        }
    }

    /// Rereads the files' stamps and returns whether they have changed. A change cancels a delayed one.
    fn restamp(&mut self) -> bool {
        let stamps = self.files.stamps().ok();
        let has_changed = stamps != self.stamps;
        if has_changed {
            (self.stamps, self.state) = (stamps, State::Changed);
        }
        has_changed
    }

    fn review(&mut self, contents: Vec<Content>, now: Instant) -> anyhow::Result<Change> {
        let mut is_cut = false;
        for Content { name, bytes } in &contents {
            let before = self.applied.iter().find(|before| before.name == *name);
            let had_newline = before.is_some_and(|before| before.bytes.ends_with(b"\n"));
            is_cut |= had_newline && !bytes.ends_with(b"\n");
            let lost = before.and_then(|before| before.bytes.strip_prefix(bytes.as_slice()));
            let Some([next, ..]) = lost else {
                continue;
            };
            ensure!(
                !bytes.is_empty(),
                "{name} is empty, as during a save; to remove its resources, comment them out"
            );
            // In UTF-16, a line break has a zero byte.
            let is_break = |byte: &u8| matches!(byte, b'\n' | b'\r' | 0);
            ensure!(
                is_break(next) || bytes.last().is_some_and(is_break),
                "{name} is cut off in the middle of a line, as during a save; if it is complete, end it with a newline"
            );
            is_cut = true;
        }
        let manifests = Box::new(Manifests::parse(&contents)?);
        let removed = self.ids.iter().filter(|id| manifests.set.get(id).is_none());
        let removed: Vec<ResourceId> = removed.cloned().collect();
        if removed.is_empty() && !is_cut {
            return Ok(self.apply(contents, manifests));
        }
        self.state = State::Delayed(now + REMOVAL_DELAY, contents, manifests);
        Ok(Change::Delayed(removed))
    }

    fn apply(&mut self, contents: Vec<Content>, manifests: Box<Manifests>) -> Change {
        (self.applied, self.ids) = (contents, ids(&manifests.set));
        Change::Apply(manifests)
    }
}

fn ids(set: &ResourceSet) -> Vec<ResourceId> {
    set.iter().map(api::Resource::id).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn account(name: &str) -> String {
        format!(
            "---\napiVersion: weir.dev/v1alpha1\nkind: Account\nmetadata: {{name: {name}}}\nspec:\n  displayName: The shop\n"
        )
    }

    /// A directory with account a in one file, and b and c in another.
    struct Fixture {
        dir: tempfile::TempDir,
        watch: Watch,
        now: Instant,
    }

    impl Fixture {
        fn new() -> Fixture {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join("a.yaml"), account("a")).unwrap();
            fs::write(dir.path().join("b.yaml"), account("b") + &account("c")).unwrap();
            let files = Files::open(&[dir.path().to_owned()], false, &dir.path().join("data"));
            let (watch, _) = Watch::start(files.unwrap()).unwrap();
            Fixture {
                dir,
                watch,
                now: Instant::now(),
            }
        }

        /// Writes or removes a file, and returns what happens once that has settled.
        fn save(&mut self, name: &str, text: Option<&str>) -> String {
            let path = self.dir.path().join(name);
            match text {
                Some(text) => fs::write(path, text).unwrap(),
                None => fs::remove_file(path).unwrap(),
            }
            assert_eq!(self.after(POLL_INTERVAL), "nothing");
            self.after(POLL_INTERVAL)
        }

        fn after(&mut self, time: Duration) -> String {
            self.now += time;
            let names =
                |ids: Vec<ResourceId>| ids.into_iter().map(|id| id.name).collect::<String>();
            match self.watch.poll(self.now) {
                None => "nothing".to_owned(),
                Some(Change::Apply(manifests)) => format!("apply {}", names(ids(&manifests.set))),
                Some(Change::Delayed(removed)) => format!("delay {}", names(removed)),
                Some(Change::Rejected(error)) => error.to_string(),
            }
        }
    }

    #[tokio::test]
    async fn added_files_apply_at_once_and_removed_ones_after_the_delay() {
        let mut files = Fixture::new();
        assert_eq!(files.save("d.yaml", Some(&account("d"))), "apply abcd");
        assert_eq!(files.save("b.yaml", None), "delay bc");
        assert_eq!(files.after(REMOVAL_DELAY / 2), "nothing");
        assert_eq!(files.after(REMOVAL_DELAY / 2), "apply ad");
        assert_eq!(files.after(REMOVAL_DELAY), "nothing");
    }

    #[tokio::test]
    async fn a_save_that_completes_cancels_the_removal() {
        let mut files = Fixture::new();
        assert_eq!(files.save("b.yaml", Some(&account("b"))), "delay c");
        files.now += REMOVAL_DELAY;
        assert_eq!(
            files.save("b.yaml", Some(&(account("b") + &account("c")))),
            "apply abc"
        );
        assert_eq!(files.after(REMOVAL_DELAY), "nothing");
    }

    #[tokio::test]
    async fn empty_cut_off_and_invalid_files_are_never_applied() {
        let mut files = Fixture::new();
        let whole = account("b");
        for (text, reason) in [
            ("", "is empty"),
            (whole.trim_end_matches("op\n"), "cut off"),
            ("kind: [", "invalid YAML"),
        ] {
            let outcome = files.save("b.yaml", Some(text));
            assert!(outcome.contains(reason), "{outcome}");
            assert_eq!(files.after(REMOVAL_DELAY * 100), "nothing");
        }
        assert_eq!(files.save("b.yaml", Some("# none\n")), "delay bc");
    }

    #[tokio::test]
    async fn no_prefix_of_a_file_applies_without_the_delay() {
        let mut files = Fixture::new();
        let whole = account("b") + &account("c");
        for end in 0..whole.len() {
            let outcome = files.save("b.yaml", Some(&whole[..end]));
            assert!(!outcome.starts_with("apply"), "{end}: {outcome}");
        }
        let edited = format!("# edited\n{}", whole.trim_end_matches("op\n"));
        assert_eq!(files.save("b.yaml", Some(&edited)), "delay ");
    }
}
