//! Gives every running broker a configuration file that it can reload. Pure.
//!
//! A change that needs a restart goes into files of another name, which only the new pod template refers to. A pod that still
//! runs keeps the text of its own file, with current credentials. So a crash applies nothing, and a withdrawn login or a
//! renewed certificate never waits for a restart.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::PodSpec;

use super::certificates::Listener;
use super::dereference::Found;
use super::last_applied::LastApplied;
use super::validate::ValidCluster;
use super::{build, floor, overrides};
use crate::names;

/// Kubernetes replaces this in a container's arguments.
const POD_NAME: &str = "$(POD_NAME)";

/// One set of files, with a file for each server. A number is used again once no pod reads its files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(u16);

impl Slot {
    /// The files that a pod reads.
    pub fn of(pod: &PodSpec) -> Slot {
        let mut arguments = pod
            .containers
            .iter()
            .flat_map(|it| it.args.iter().flatten());
        let file = arguments.find_map(|it| it.strip_prefix(names::CONFIG_PATH));
        file.and_then(Slot::parse)
            .map(|(_, slot)| slot)
            .unwrap_or_default()
    }

    /// The server and the slot in the name of a file.
    fn parse(file: &str) -> Option<(&str, Slot)> {
        let stem = file.strip_suffix(".conf")?;
        match stem.split_once('.') {
            Some((server, number)) => Some((server, Slot(number.parse().ok()?))),
            None => Some((stem, Slot(0))),
        }
    }

    /// The name of a server's file in the configuration Secret.
    pub fn file(self, server: &str) -> String {
        match self.0 {
            0 => names::config_file(server),
            number => names::config_file(&format!("{server}.{number}")),
        }
    }

    /// The path of a pod's own file, as an argument of its broker.
    pub fn argument(self) -> String {
        format!("{}/{}", names::CONFIG_PATH, self.file(POD_NAME))
    }
}

/// The files that the configuration Secret must have.
#[derive(Clone, Debug, Default)]
pub struct Files {
    /// The files that new pods read.
    pub slot: Slot,
    /// The files of the last applied templates. They stay without a pod too, because later specs are compared with them.
    applied: Slot,
    /// The slot of each existing pod.
    read: BTreeMap<String, Slot>,
    /// The stored texts that stay, by the name of their file.
    kept: BTreeMap<String, reconcile::Secret>,
}

impl Files {
    /// Files in use if brokers can reload the desired configuration from them, and otherwise new ones.
    pub fn choose(valid: &ValidCluster, found: &Found, last: Option<&LastApplied>) -> Files {
        let taken: BTreeSet<Slot> = readers(found, last).into_iter().map(Slot::of).collect();
        let current = templates(found).next().map(Slot::of);
        let in_use = current.into_iter().chain(taken.iter().copied());
        let reloadable = in_use.filter(|it| taken.contains(it) && accepts(valid, found, last, *it));
        let others = current.into_iter().chain((0..u16::MAX).map(Slot));
        let free = others.filter(|it| !taken.contains(it));
        let slot = reloadable.chain(free).next().unwrap_or_default();
        let applied = last.map(LastApplied::slot).or(current);
        Files::at(found, slot, applied.unwrap_or(slot), true)
    }

    /// The files of the last applied pod templates. They keep their text if this operator renders one that needs a restart.
    pub fn applied(valid: &ValidCluster, found: &Found, last: &LastApplied) -> Files {
        let slot = last.slot();
        Files::at(found, slot, slot, accepts(valid, found, Some(last), slot))
    }

    fn at(found: &Found, slot: Slot, applied: Slot, is_rendered: bool) -> Files {
        let pods = found.pods.iter();
        let read =
            pods.filter_map(|(server, pod)| Some((server.clone(), Slot::of(pod.spec.as_ref()?))));
        let read: BTreeMap<String, Slot> = read.collect();
        let kept = stored(found).filter(|(server, own, _)| match *own == slot {
            true => !is_rendered,
            false => *own == applied || read.get(*server) == Some(own),
        });
        let kept = kept.map(|(server, own, text)| (own.file(server), reconcile::Secret::new(text)));
        let kept = kept.collect();
        Files {
            slot,
            applied,
            read,
            kept,
        }
    }

    /// The slot that a server's pod reads, or will read.
    pub fn slot_of(&self, server: &str) -> Slot {
        self.read.get(server).copied().unwrap_or(self.slot)
    }

    /// The slots in which a server needs a file.
    pub fn slots(&self, server: &str) -> BTreeSet<Slot> {
        let applied = self.kept(server, self.applied).map(|_| self.applied);
        applied
            .into_iter()
            .chain([self.slot, self.slot_of(server)])
            .collect()
    }

    /// The text that a file keeps, instead of the desired one.
    pub fn kept(&self, server: &str, slot: Slot) -> Option<&str> {
        self.kept
            .get(&slot.file(server))
            .map(reconcile::Secret::expose)
    }

    /// Whether a text that stays admits clients by the listener's `ca.crt`.
    pub fn keep_verifying(&self, listener: Listener) -> bool {
        listener.directory().is_some_and(|path| {
            let option = format!("ca_file: \"{path}/ca.crt\", verify: true");
            self.kept
                .values()
                .any(|text| text.expose().contains(&option))
        })
    }
}

/// Whether a pod reads files of this slot.
pub fn is_read(found: &Found, slot: Slot) -> bool {
    pods(found).any(|pod| Slot::of(pod) == slot)
}

/// Whether a stored file of these slots has an encryption key.
pub fn has_key(found: &Found, slots: impl Fn(Slot) -> bool) -> bool {
    stored(found).any(|(_, slot, text)| slots(slot) && text.contains("\n  key: "))
}

/// Whether a pod, or one that is created now, mounts a listener's certificate.
pub fn is_mounted(found: &Found, listener: Listener) -> bool {
    pods(found)
        .chain(templates(found))
        .any(|pod| mounts(pod, listener))
}

fn mounts(pod: &PodSpec, listener: Listener) -> bool {
    let mut mounts = pod
        .containers
        .iter()
        .flat_map(|it| it.volume_mounts.iter().flatten());
    mounts.any(|it| Some(it.mount_path.as_str()) == listener.directory())
}

fn pods(found: &Found) -> impl Iterator<Item = &PodSpec> {
    found.pods.values().filter_map(|pod| pod.spec.as_ref())
}

fn templates(found: &Found) -> impl Iterator<Item = &PodSpec> {
    let sets = found.stateful_sets.values();
    sets.filter_map(|set| set.spec.as_ref()?.template.spec.as_ref())
}

/// The existing pods, and the applied templates, which stand for the pods that are being replaced.
fn readers<'a>(found: &'a Found, last: Option<&'a LastApplied>) -> Vec<&'a PodSpec> {
    let mut all: Vec<&PodSpec> = pods(found).collect();
    match last {
        Some(last) => all.extend(last.templates.values().filter_map(|it| it.spec.as_ref())),
        None => all.extend(templates(found)),
    }
    all
}

/// The server, slot and text of each file in the configuration Secret.
fn stored(found: &Found) -> impl Iterator<Item = (&str, Slot, &str)> {
    let entries = found.config.iter().flat_map(|it| &it.data).flatten();
    entries.filter_map(|(file, text)| {
        let (server, slot) = Slot::parse(file)?;
        Some((server, slot, std::str::from_utf8(&text.0).ok()?))
    })
}

/// Whether the brokers that read a slot can reload the desired configuration.
fn accepts(valid: &ValidCluster, found: &Found, last: Option<&LastApplied>, slot: Slot) -> bool {
    let has_new_overrides =
        last.is_some_and(|it| it.spec.config_overrides != valid.spec.config_overrides);
    let fits = |pod: &PodSpec| {
        let mut encrypted = Listener::ALL
            .into_iter()
            .filter(|it| it.has_tls(&valid.spec));
        // An override may be an option that only the new image knows.
        let is_other_image = floor::image_of(pod).is_some_and(|image| image != valid.image);
        encrypted.all(|it| it.directory().is_none() || mounts(pod, it))
            && !(has_new_overrides && is_other_image)
    };
    let is_reloadable = |server: &str, text: &str| {
        let mut pools = valid.pools.iter();
        let Some(pool) = pools.find(|it| names::ordinal(&it.stateful_set, server).is_some()) else {
            return true;
        };
        let desired = build::draft_config(valid, pool, server);
        // No broker runs with a text that cannot be parsed.
        let both = overrides::read(text)
            .ok()
            .zip(overrides::read(&desired).ok());
        both.is_none_or(|(stored, desired)| stored.reload_into(&desired).is_ok())
    };
    let mut readers = readers(found, last).into_iter();
    readers.all(|pod| Slot::of(pod) != slot || fits(pod))
        && stored(found).all(|(server, own, text)| own != slot || is_reloadable(server, text))
}
