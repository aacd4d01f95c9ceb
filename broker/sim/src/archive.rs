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
pub struct SimArchive {
    inner: Arc<Mutex<Inner>>,
    fault: Arc<Mutex<Option<(Operation, Fault)>>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Put,
    Get,
    Delete,
    List,
    PutRecord,
    GetRecord,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The request fails with this error number, and has no effect.
    Refused(i32),
    /// The request takes effect, and fails all the same.
    Unconfirmed,
    /// The request takes effect only when the fault ends.
    Hang,
    Panic,
}

fn is_record(name: &str) -> bool {
    name.contains("/owner")
}

struct Inner {
    objects: BTreeMap<String, Bytes>,
    dice: Dice,
    latency: Duration,
    is_moody: bool,
    stored: usize,
    read: usize,
    faulted: usize,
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
        let inner = Arc::new(Mutex::new(Inner {
            objects: BTreeMap::new(),
            dice,
            latency: Duration::ZERO,
            is_moody: true,
            stored: 0,
            read: 0,
            faulted: 0,
        }));
        SimArchive {
            inner,
            fault: Arc::default(),
        }
    }

    /// The same storage, with a [fault](SimArchive::set_fault) of its own.
    pub fn connect(&self) -> Self {
        SimArchive {
            inner: self.inner.clone(),
            fault: Arc::default(),
        }
    }

    pub fn set_fault(&self, fault: Option<(Operation, Fault)>) {
        *self.fault.lock() = fault;
    }

    /// Requests that have met such a fault.
    pub fn faulted(&self) -> usize {
        self.inner.lock().faulted
    }

    /// Changes the content directly, ownership records included.
    pub fn edit<T>(&self, edit: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T) -> T {
        edit(&mut self.inner.lock().objects)
    }

    /// From now on everything works.
    pub fn heal(&self) {
        self.inner.lock().is_moody = false;
    }

    /// Objects that were ever stored.
    pub fn stored(&self) -> usize {
        self.inner.lock().stored
    }

    /// Adds this time to each further request.
    pub fn set_latency(&self, latency: Duration) {
        self.inner.lock().latency = latency;
    }

    /// Requests that have read an object.
    pub fn read(&self) -> usize {
        self.inner.lock().read
    }

    /// Everything but the ownership records, which the counts leave out too.
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        let mut objects = self.inner.lock().objects.clone();
        objects.retain(|name, _| !is_record(name));
        objects
    }

    fn request<T: Send + 'static>(
        &self,
        operation: Operation,
        act: impl FnOnce(&mut Inner, &Mood) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, io::Result<T>> {
        let archive = self.clone();
        let mood = archive.inner.lock().mood();
        Box::pin(async move {
            tokio::time::sleep(mood.delay).await;
            let fault = || {
                archive
                    .fault
                    .lock()
                    .filter(|it| it.0 == operation)
                    .map(|it| it.1)
            };
            archive.inner.lock().faulted += usize::from(fault().is_some());
            while fault() == Some(Fault::Hang) {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            if let Some(Fault::Refused(number)) = fault() {
                return Err(io::Error::from_raw_os_error(number));
            }
            if fault() == Some(Fault::Panic) {
                // This skips the panic hook, which would fail the run.
                std::panic::resume_unwind(Box::new("injected"));
            }
            if mood.refuses {
                return Err(io::Error::other("refused"));
            }
            let done = act(&mut archive.inner.lock(), &mood);
            match mood.falls_silent || fault().is_some() {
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
        let operation = if is_record(&name) {
            Operation::PutRecord
        } else {
            Operation::Put
        };
        self.request(operation, move |inner, _| {
            inner.objects.insert(name, content);
            inner.stored += usize::from(operation == Operation::Put);
            Ok(())
        })
    }

    fn get(&self, name: String) -> BoxFuture<'static, io::Result<Bytes>> {
        let operation = if is_record(&name) {
            Operation::GetRecord
        } else {
            Operation::Get
        };
        self.request(operation, move |inner, mood| {
            inner.read += usize::from(operation == Operation::Get);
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
        self.request(Operation::Delete, move |inner, _| {
            inner.objects.remove(&name);
            Ok(())
        })
    }

    fn list(&self, folder: String) -> BoxFuture<'static, io::Result<Vec<String>>> {
        self.request(Operation::List, move |inner, _| {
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
