//! Object storage, which refuses, forgets to answer, takes its time and reads wrong.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::BoxFuture;
use engine::archive::ObjectStorage;
use parking_lot::Mutex;

use crate::dice::Dice;

/// A handle: clones mean the same storage.
#[derive(Clone)]
pub struct SimArchive(Arc<Mutex<Inner>>);

struct Inner {
    objects: BTreeMap<String, Bytes>,
    dice: Dice,
    latency: Duration,
    is_moody: bool,
    stored: usize,
    read: usize,
}

/// What becomes of one request.
struct Mood {
    delay: Duration,
    /// Nothing is done.
    refuses: bool,
    /// It is done, but nobody hears of it.
    falls_silent: bool,
    /// What is read is not there, or not as it was.
    loses: bool,
    damages: bool,
}

impl SimArchive {
    pub fn new(dice: Dice) -> Self {
        SimArchive(Arc::new(Mutex::new(Inner {
            objects: BTreeMap::new(),
            dice,
            latency: Duration::ZERO,
            is_moody: true,
            stored: 0,
            read: 0,
        })))
    }

    /// From now on everything works.
    pub fn heal(&self) {
        self.0.lock().is_moody = false;
    }

    /// Objects that were ever stored.
    pub fn stored(&self) -> usize {
        self.0.lock().stored
    }

    /// Adds this time to each further request.
    pub fn set_latency(&self, latency: Duration) {
        self.0.lock().latency = latency;
    }

    /// Requests that have read an object.
    pub fn read(&self) -> usize {
        self.0.lock().read
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.0.lock().objects.clone()
    }

    fn request<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Inner, &Mood) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, io::Result<T>> {
        let archive = self.clone();
        let mood = archive.0.lock().mood();
        Box::pin(async move {
            tokio::time::sleep(mood.delay).await;
            if mood.refuses {
                return Err(io::Error::other("refused"));
            }
            let done = act(&mut archive.0.lock(), &mood);
            match mood.falls_silent {
                true => Err(io::ErrorKind::TimedOut.into()),
                false => done,
            }
        })
    }
}

impl Inner {
    fn mood(&mut self) -> Mood {
        let is_moody = self.is_moody;
        let dice = &mut self.dice;
        let mut happens = |chance| is_moody && dice.percent(chance);
        let is_slow = happens(10);
        let (refuses, falls_silent) = (happens(5), happens(5));
        let (loses, damages) = (happens(2), happens(3));
        let delay_ms = match is_slow {
            true => dice.between(100, 3000),
            false => dice.between(1, 20),
        };
        Mood {
            delay: self.latency + Duration::from_millis(delay_ms),
            refuses,
            falls_silent,
            loses,
            damages,
        }
    }
}

impl ObjectStorage for SimArchive {
    fn put(&self, name: String, content: Bytes) -> BoxFuture<'static, io::Result<()>> {
        self.request(move |inner, _| {
            inner.objects.insert(name, content);
            inner.stored += 1;
            Ok(())
        })
    }

    fn get(&self, name: String) -> BoxFuture<'static, io::Result<Bytes>> {
        self.request(move |inner, mood| {
            inner.read += 1;
            let found = inner.objects.get(&name).filter(|_| !mood.loses);
            let content = found.ok_or(io::ErrorKind::NotFound)?;
            if !mood.damages {
                return Ok(content.clone());
            }
            let mut damaged = content.to_vec();
            if let Some(byte) = damaged.last_mut() {
                *byte ^= 1;
            }
            Ok(damaged.into())
        })
    }

    fn delete(&self, name: String) -> BoxFuture<'static, io::Result<()>> {
        self.request(move |inner, _| {
            inner.objects.remove(&name);
            Ok(())
        })
    }

    fn list(&self, folder: String) -> BoxFuture<'static, io::Result<Vec<String>>> {
        self.request(move |inner, _| {
            let folder = if folder.is_empty() {
                folder
            } else {
                format!("{folder}/")
            };
            let names = inner.objects.keys();
            Ok(names
                .filter(|name| name.starts_with(&folder))
                .cloned()
                .collect())
        })
    }
}
