//! The recurring monitors of one node, in the order of their times. After each event the due ones
//! are looked for, and that must not take a look at all of them.

use std::collections::{BTreeMap, BTreeSet};

/// The resource and the interval of a monitor.
pub(super) type Key = (String, u64);

/// Monitors, each with what it runs. The time of one is `None` while it waits for a suspended
/// volume.
#[derive(Debug)]
pub(super) struct Monitors<T> {
    by_key: BTreeMap<Key, (T, Option<u64>)>,
    by_time: BTreeSet<(Option<u64>, Key)>,
}

impl<T> Default for Monitors<T> {
    fn default() -> Self {
        Self { by_key: BTreeMap::new(), by_time: BTreeSet::new() }
    }
}

impl<T> Monitors<T> {
    pub(super) fn contains(&self, key: &Key) -> bool {
        self.by_key.contains_key(key)
    }

    pub(super) fn insert(&mut self, key: Key, call: T, due_ms: u64) {
        self.remove(&key);
        self.by_time.insert((Some(due_ms), key.clone()));
        self.by_key.insert(key, (call, Some(due_ms)));
    }

    pub(super) fn remove(&mut self, key: &Key) {
        if let Some((key, (_, due_ms))) = self.by_key.remove_entry(key) {
            self.by_time.remove(&(due_ms, key));
        }
    }

    /// Removes those monitors of a resource that pass a test.
    pub(super) fn remove_of(&mut self, resource: &str, test: impl Fn(&T) -> bool) {
        let all = (resource.to_owned(), 0)..=(resource.to_owned(), u64::MAX);
        for (key, (_, due_ms)) in self.by_key.extract_if(all, |_, (call, _)| test(call)) {
            self.by_time.remove(&(due_ms, key));
        }
    }

    /// Sets when a monitor runs next. Returns what it runs.
    pub(super) fn schedule(&mut self, key: &Key, due_ms: Option<u64>) -> Option<&mut T> {
        let (call, before) = self.by_key.get_mut(key)?;
        self.by_time.remove(&(std::mem::replace(before, due_ms), key.clone()));
        self.by_time.insert((due_ms, key.clone()));
        Some(call)
    }

    /// Returns the monitors with their times, the earliest first, after those without a time.
    pub(super) fn by_time(&self) -> impl Iterator<Item = &(Option<u64>, Key)> {
        self.by_time.iter()
    }
}
