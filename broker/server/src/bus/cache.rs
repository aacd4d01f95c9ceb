//! A map that only grows, and whose lookups write to no shared memory.

use std::hash::{BuildHasher, RandomState};
use std::sync::OnceLock;

const BITS_PER_LEVEL: u32 = 2;
const FAN_OUT: usize = 1 << BITS_PER_LEVEL;

/// A hash trie whose slots are set once.
pub(super) struct Cache<T> {
    hasher: RandomState,
    root: OnceLock<Box<Node<T>>>,
}

struct Node<T> {
    name: String,
    value: T,
    children: [OnceLock<Box<Node<T>>>; FAN_OUT],
}

impl<T> Cache<T> {
    pub(super) fn new() -> Self {
        Cache {
            hasher: RandomState::new(),
            root: OnceLock::new(),
        }
    }

    pub(super) fn get_or_insert_with(&self, name: &str, make: impl Fn() -> T) -> &T {
        let (mut slot, mut hash) = (&self.root, self.hasher.hash_one(name));
        loop {
            let node = slot.get_or_init(|| {
                Box::new(Node {
                    name: name.to_owned(),
                    value: make(),
                    children: Default::default(),
                })
            });
            if node.name == name {
                return &node.value;
            }
            slot = &node.children[hash as usize % FAN_OUT];
            hash >>= BITS_PER_LEVEL;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_keeps_its_first_value() {
        let cache = Cache::new();
        for n in 0..2000 {
            assert_eq!(
                *cache.get_or_insert_with(&(n % 1000).to_string(), || n),
                n % 1000
            );
        }
    }
}
