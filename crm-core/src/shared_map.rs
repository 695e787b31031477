//! A sorted map whose copies share their entries.
//!
//! The replicated state is copied for each change, and its readers want to know what has changed.
//! With plain maps both take a look at every resource, so the time of a transition would grow with
//! the square of their number. Here the entries lie in chunks. A change copies one chunk, and a
//! comparison skips the chunks that both maps share.

use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, ops, slice};

/// The most entries of a chunk.
const CHUNK_MAX: usize = 32;

type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// A map like [`BTreeMap`], and with the same stored form, that is cheap to copy and to compare.
#[derive(Clone)]
pub struct SharedMap<K, V> {
    /// In the order of their keys. None is empty.
    chunks: Vec<Chunk<K, V>>,
}

/// The entries of a [`SharedMap`], in the order of their keys.
#[derive(Debug, Clone)]
pub struct Iter<'a, K, V> {
    entries: slice::Iter<'a, (K, V)>,
    chunks: slice::Iter<'a, Chunk<K, V>>,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.entries.as_slice().is_empty() {
            self.entries = self.chunks.next()?.iter();
        }
        self.entries.next().map(|(key, value)| (key, value))
    }
}

impl<K, V> SharedMap<K, V> {
    /// Returns the number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.len()).sum()
    }

    /// Returns whether there is no entry.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Returns the entries in the order of their keys.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter { entries: [].iter(), chunks: self.chunks.iter() }
    }

    /// Returns the keys in their order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the values in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the chunk that has a key or would get it, and the place in that chunk.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let begun = self.chunks.partition_point(|chunk| chunk[0].0.borrow() <= key);
        let at = begun.saturating_sub(1);
        let search = |chunk: &Chunk<K, V>| chunk.binary_search_by(|(k, _)| k.borrow().cmp(key));
        (at, self.chunks.get(at).map_or(Err(0), search))
    }

    /// Returns the value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, place) = self.find(key);
        place.ok().map(|place| &self.chunks[chunk][place].1)
    }

    /// Returns whether a key has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }
}

impl<V> SharedMap<String, V> {
    /// Returns the entries whose keys begin with a text.
    pub fn with_prefix(&self, prefix: String) -> impl Iterator<Item = (&String, &V)> {
        let (chunk, Ok(place) | Err(place)) = self.find(prefix.as_str());
        let rest = Iter { entries: [].iter(), chunks: self.chunks[chunk..].iter() };
        rest.skip(place).take_while(move |(key, _)| key.starts_with(&prefix))
    }
}

impl<K: Ord, V: PartialEq> SharedMap<K, V> {
    /// Returns the keys that were added, changed or removed since `before`, in no fixed order. It
    /// looks only at the chunks that the two maps do not share.
    pub fn changed_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a K> {
        let new = self.apart_from(before).filter(|(key, value)| before.get(key) != Some(value));
        let removed = before.apart_from(self).filter(|(key, _)| !self.contains_key(key));
        new.chain(removed).map(|(key, _)| key)
    }

    /// Returns the entries of the chunks that `other` does not share.
    fn apart_from<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a (K, V)> {
        let own = move |(at, chunk): &(usize, &Chunk<K, V>)| {
            let is_at = |at: usize| other.chunks.get(at).is_some_and(|c| Arc::ptr_eq(c, chunk));
            !is_at(*at) && !is_at(other.find(&chunk[0].0).0)
        };
        self.chunks.iter().enumerate().filter(own).flat_map(|(_, chunk)| chunk.iter())
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// Returns the value of a key, to be changed.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, place) = self.find(key);
        place.ok().map(|place| self.value_mut((chunk, place)))
    }

    /// Returns the value of a key, to be changed. A new key gets the default.
    pub fn or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        let at = match self.find(&key) {
            (chunk, Ok(place)) => (chunk, place),
            (chunk, Err(place)) => self.add((chunk, place), key, V::default()),
        };
        self.value_mut(at)
    }

    /// Sets the value of a key. Returns the former one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            (chunk, Ok(place)) => Some(std::mem::replace(self.value_mut((chunk, place)), value)),
            (chunk, Err(place)) => {
                self.add((chunk, place), key, value);
                None
            }
        }
    }

    /// Removes a key. Returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(place)) = self.find(key) else { return None };
        let (_, value) = Arc::make_mut(&mut self.chunks[chunk]).remove(place);
        if self.chunks[chunk].is_empty() {
            self.chunks.remove(chunk);
        }
        Some(value)
    }

    /// Removes and returns the entries that pass a test.
    pub fn extract(&mut self, mut test: impl FnMut(&K, &V) -> bool) -> Vec<(K, V)> {
        let chosen = self.iter().filter(|(key, value)| test(key, value));
        let keys: Vec<K> = chosen.map(|(key, _)| key.clone()).collect();
        keys.into_iter().filter_map(|key| self.remove(&key).map(|value| (key, value))).collect()
    }

    /// Keeps only the entries that pass a test.
    pub fn retain(&mut self, mut test: impl FnMut(&K, &V) -> bool) {
        self.extract(|key, value| !test(key, value));
    }

    /// Returns all entries, to be changed. The map then shares nothing.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        let entries = self.chunks.iter_mut().flat_map(|chunk| Arc::make_mut(chunk).iter_mut());
        entries.map(|(key, value)| (&*key, value))
    }

    /// Same as [`Self::iter_mut`], without the keys.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    fn value_mut(&mut self, (chunk, place): (usize, usize)) -> &mut V {
        &mut Arc::make_mut(&mut self.chunks[chunk])[place].1
    }

    /// Adds an entry at the place that [`Self::find`] gave. Returns where it is then.
    fn add(&mut self, (chunk, place): (usize, usize), key: K, value: V) -> (usize, usize) {
        const HALF: usize = CHUNK_MAX / 2;
        if self.chunks.is_empty() {
            self.chunks.push(Arc::default());
        }
        let entries = Arc::make_mut(&mut self.chunks[chunk]);
        entries.insert(place, (key, value));
        if entries.len() <= CHUNK_MAX {
            return (chunk, place);
        }
        let upper = entries.split_off(HALF);
        entries.shrink_to_fit();
        self.chunks.insert(chunk + 1, Arc::new(upper));
        if place < HALF { (chunk, place) } else { (chunk + 1, place - HALF) }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Vec::new() }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.changed_since(other).next().is_none()
    }
}

impl<K: Ord, V: Eq> Eq for SharedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<'a, K, V> IntoIterator for &'a SharedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Borrow<Q>, Q: Ord + ?Sized, V> ops::Index<&Q> for SharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has the key")
    }
}

impl<K, V> From<BTreeMap<K, V>> for SharedMap<K, V> {
    fn from(map: BTreeMap<K, V>) -> Self {
        let mut entries = map.into_iter();
        let next = || {
            let chunk: Vec<(K, V)> = entries.by_ref().take(CHUNK_MAX).collect();
            (!chunk.is_empty()).then(|| Arc::new(chunk))
        };
        Self { chunks: std::iter::from_fn(next).collect() }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        BTreeMap::from_iter(entries).into()
    }
}

impl<K: Serialize, V: Serialize> Serialize for SharedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len()))?;
        self.iter().try_for_each(|(key, value)| map.serialize_entry(key, value))?;
        map.end()
    }
}

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Deserialize<'de> for SharedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::collections::BTreeSet;

    #[test]
    fn it_behaves_like_a_plain_map_and_leaves_its_copies_alone() {
        let (mut map, mut plain) = (SharedMap::<String, u32>::default(), BTreeMap::new());
        let mut dice = 1_u32;
        for round in 0..60 {
            let (before, plain_before) = (map.clone(), plain.clone());
            for _ in 0..round {
                dice = dice.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let key = ((dice >> 8) % 400).to_string();
                match dice >> 30 {
                    0 => assert_eq!(map.remove(&key), plain.remove(&key)),
                    1 => assert_eq!(map.insert(key.clone(), dice), plain.insert(key, dice)),
                    _ => {
                        *map.or_default(key.clone()) ^= dice;
                        *plain.entry(key).or_default() ^= dice;
                    }
                }
            }
            if round % 20 == 19 {
                map.retain(|key, _| !key.starts_with('2'));
                plain.retain(|key, _| !key.starts_with('2'));
            }
            assert!(map.iter().eq(&plain) && before.iter().eq(&plain_before));
            let all = plain.keys().chain(plain_before.keys());
            let changed = all.filter(|key| plain.get(*key) != plain_before.get(*key));
            let changed = BTreeSet::from_iter(changed);
            assert_eq!(BTreeSet::from_iter(map.changed_since(&before)), changed);
            let threes = plain.iter().filter(|(key, _)| key.starts_with('3'));
            assert!(map.with_prefix("3".to_owned()).eq(threes));
            let stored = serde_json::to_string(&map).unwrap();
            assert_eq!(stored, serde_json::to_string(&plain).unwrap());
            assert_eq!(serde_json::from_str::<SharedMap<_, _>>(&stored).unwrap(), map);
        }
    }

    /// Counts how often it is copied or compared.
    struct Counted<'a>(u32, &'a Cell<usize>);

    impl Clone for Counted<'_> {
        fn clone(&self) -> Self {
            self.1.set(self.1.get() + 1);
            Self(self.0, self.1)
        }
    }

    impl PartialEq for Counted<'_> {
        fn eq(&self, other: &Self) -> bool {
            self.1.set(self.1.get() + 1);
            self.0 == other.0
        }
    }

    #[test]
    fn a_change_of_a_copy_touches_one_chunk_whatever_the_size() {
        let work = Cell::new(0);
        let before: SharedMap<u32, _> = (0..5_000).map(|n| (2 * n, Counted(0, &work))).collect();
        let mut map = before.clone();
        map.insert(77, Counted(1, &work));
        assert_eq!(Vec::from_iter(map.changed_since(&before)), [&77]);
        assert_eq!(work.get(), 2 * CHUNK_MAX);
    }
}
