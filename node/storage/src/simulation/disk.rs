//! In-memory database that loses unsynced writes in a simulated crash.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use sled::IVec;

use super::with;

/// Writes of one batch. `None` removes the key.
pub(crate) type Writes = Vec<(IVec, Option<IVec>)>;

#[derive(Debug, Default)]
struct State {
    /// Content as it is read now.
    now: BTreeMap<IVec, IVec>,
    /// Content that survives every crash.
    synced: BTreeMap<IVec, IVec>,
    /// Batches written since the last sync.
    unsynced: Vec<Writes>,
}

/// Content of one database.
#[derive(Clone, Debug, Default)]
pub(crate) struct Image {
    state: Arc<Mutex<State>>,
}

/// Opens the database in a directory. Returns `None` if this thread does not run a simulation.
pub(crate) fn open(path: &Path, fresh: bool) -> Option<Image> {
    with(|world| {
        if fresh {
            world.disks.remove(path);
        }
        world.disks.entry(path.to_owned()).or_default().clone()
    })
}

fn change(map: &mut BTreeMap<IVec, IVec>, writes: &Writes) {
    for (key, value) in writes {
        match value {
            Some(value) => map.insert(key.clone(), value.clone()),
            None => map.remove(key),
        };
    }
}

impl Image {
    pub(crate) fn get(&self, key: &[u8]) -> Option<IVec> {
        self.state.lock().now.get(key).cloned()
    }

    pub(crate) fn write(&self, writes: Writes) {
        let mut state = self.state.lock();
        change(&mut state.now, &writes);
        state.unsynced.push(writes);
    }

    pub(crate) fn sync(&self) {
        let mut state = self.state.lock();
        for writes in std::mem::take(&mut state.unsynced) {
            change(&mut state.synced, &writes);
        }
    }

    /// Returns the pairs with a key prefix as they are now.
    pub(crate) fn scan_prefix(&self, prefix: &[u8]) -> std::vec::IntoIter<(IVec, IVec)> {
        let state = self.state.lock();
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let pairs = state.now.range::<[u8], _>(from);
        let found = pairs.take_while(|(key, _)| key.starts_with(prefix));
        let found: Vec<_> = found.map(|(k, v)| (k.clone(), v.clone())).collect();
        found.into_iter()
    }

    /// Returns the content after a crash: everything that was synced, followed by none, some or all
    /// of the later batches. Holders of the old image can no longer write to the disk.
    pub(super) fn after_crash(&self, rng: &mut SmallRng) -> Self {
        let state = self.state.lock();
        let mut left = state.synced.clone();
        let kept = match rng.random_range(0..3) {
            0 => 0,
            1 => state.unsynced.len(),
            _ => rng.random_range(0..=state.unsynced.len()),
        };
        for writes in state.unsynced.iter().take(kept) {
            change(&mut left, writes);
        }
        let state = State {
            now: left.clone(),
            synced: left,
            unsynced: Vec::new(),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns the number of batches that a crash could lose.
    pub(super) fn at_risk(&self) -> usize {
        self.state.lock().unsynced.len()
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    fn put(image: &Image, key: u8) {
        image.write(vec![(IVec::from(&[key]), Some(IVec::from(&[key])))]);
    }

    fn keys(image: &Image) -> Vec<u8> {
        image.scan_prefix(&[]).map(|(key, _)| key[0]).collect()
    }

    #[test]
    fn crash_loses_only_newest_unsynced_writes() {
        let mut lengths = std::collections::BTreeSet::new();
        for seed in 0..64 {
            let image = Image::default();
            put(&image, 1);
            put(&image, 2);
            image.sync();
            put(&image, 3);
            put(&image, 4);
            image.write(vec![(IVec::from(&[1]), None)]);
            assert_eq!(image.at_risk(), 3);
            assert_eq!(keys(&image), [2, 3, 4]);
            let left = image.after_crash(&mut SmallRng::seed_from_u64(seed));
            let found = keys(&left);
            let possible: [&[u8]; 4] = [&[1, 2], &[1, 2, 3], &[1, 2, 3, 4], &[2, 3, 4]];
            assert!(possible.contains(&found.as_slice()), "{found:?}");
            lengths.insert(found);
            put(&image, 9);
            assert!(!keys(&left).contains(&9), "the old image still writes");
        }
        assert_eq!(lengths.len(), 4, "some crash is never drawn");
    }

    #[test]
    fn pairs_are_found_by_prefix() {
        let image = Image::default();
        for key in [[1, 1], [1, 255], [2, 0], [255, 3]] {
            image.write(vec![(IVec::from(&key), Some(IVec::from(&key)))]);
        }
        let keys = |prefix| -> Vec<_> {
            let found = image.scan_prefix(prefix).rev();
            found.map(|(key, _)| key.to_vec()).collect()
        };
        assert_eq!(keys(&[1]), [[1, 255], [1, 1]]);
        assert_eq!(keys(&[255]), [[255, 3]]);
        assert_eq!(keys(&[3]), Vec::<Vec<u8>>::new());
        assert_eq!(keys(&[]).len(), 4);
    }
}
