//! A map whose values can be looked up by name or by a small numeric ID. Indexes refer to the values by ID.

use std::collections::BTreeMap;

/// Ids are reused after a removal.
#[derive(Debug, smart_default::SmartDefault)]
pub struct Registry<K, V> {
    ids: BTreeMap<K, u32>,
    slots: Vec<Option<Box<(K, V)>>>,
    free: Vec<u32>,
}

impl<K: Ord + Clone, V> Registry<K, V> {
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub fn id<Q: Ord + ?Sized>(&self, name: &Q) -> Option<u32>
    where
        K: std::borrow::Borrow<Q>,
    {
        self.ids.get(name).copied()
    }

    /// All ids, in the order of their names.
    pub fn ids(&self) -> impl Iterator<Item = u32> {
        self.ids.values().copied()
    }

    pub fn get(&self, id: u32) -> Option<(&K, &V)> {
        subject::work::add(1);
        let (name, value) = self.slots.get(id as usize)?.as_deref()?;
        Some((name, value))
    }

    pub fn get_mut(&mut self, id: u32) -> Option<(&K, &mut V)> {
        subject::work::add(1);
        let (name, value) = self.slots.get_mut(id as usize)?.as_deref_mut()?;
        Some((name, value))
    }

    /// The id that the next new name gets: the one freed last, if any.
    pub fn next_id(&self) -> u32 {
        self.free.last().copied().unwrap_or(self.slots.len() as u32)
    }

    /// Adds a value, or replaces the one of this name.
    pub fn insert(&mut self, name: K, value: V) -> u32 {
        let id = *self.ids.entry(name.clone()).or_insert_with(|| {
            self.free.pop().unwrap_or_else(|| {
                self.slots.push(None);
                self.slots.len() as u32 - 1
            })
        });
        self.slots[id as usize] = Some(Box::new((name, value)));
        id
    }

    /// Moves a value out. Its name and id stay reserved until [`Registry::restore`].
    pub fn lend(&mut self, id: u32) -> Option<Box<(K, V)>> {
        self.slots.get_mut(id as usize)?.take()
    }

    pub fn restore(&mut self, id: u32, entry: Box<(K, V)>) {
        self.slots[id as usize] = Some(entry);
    }

    pub fn remove(&mut self, id: u32) -> Option<(K, V)> {
        let (name, value) = *self.slots.get_mut(id as usize)?.take()?;
        self.ids.remove(&name);
        self.free.push(id);
        Some((name, value))
    }
}
