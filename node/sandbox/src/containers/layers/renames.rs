//! Directories that stay out of a layer, so that programs can rename them.
//!
//! Overlayfs refuses to rename a directory of an image, and a layer is one. But what is outside the layer
//! is written at every start, so only small directories are, those nearest to the root first.

use std::collections::{BTreeMap, BTreeSet};

use quorun_warden::checkpoint::{DIRECTORY, Inode, LAYER_LIST, TYPE, split};

/// Number of paths that stay outside.
const BUDGET: u64 = 400;
/// Bytes of content that take as long to restore as one path.
const BYTES_PER_PATH: u64 = 20_000;

type Paths = BTreeMap<Vec<u8>, Inode>;

/// Returns a path and the directories above it, without the root.
fn ancestors(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(Some(path), |path| Some(split(path).0))
        .take_while(|path| !path.is_empty())
}

/// Returns the directories that programs have made, and not those with the session's variables.
fn directories(paths: &Paths) -> impl Iterator<Item = &[u8]> {
    let internal = split(LAYER_LIST.as_bytes()).0;
    paths
        .iter()
        .filter(|(_, inode)| inode.mode & TYPE == DIRECTORY)
        .map(|(path, _)| &path[..])
        .filter(move |path| ancestors(path).last() != Some(internal))
}

/// Takes small directories with their content out of the paths of a layer.
pub(super) fn remove_small_directories(paths: &mut Paths) {
    let mut costs = BTreeMap::from_iter(directories(paths).map(|directory| (directory, 0_u64)));
    // Backwards, a directory comes after its content.
    for (path, inode) in paths.iter().rev() {
        let content = costs.get(&path[..]).copied();
        let content = content.unwrap_or(inode.size / BYTES_PER_PATH);
        if let Some(cost) = costs.get_mut(split(path).0) {
            *cost = cost.saturating_add(content).saturating_add(1);
        }
    }

    let mut candidates = Vec::from_iter(costs);
    candidates.sort_by_cached_key(|(directory, cost)| (ancestors(directory).count(), *cost));
    let mut left = BUDGET;
    let mut removed = BTreeSet::<Vec<u8>>::new();
    for (directory, cost) in candidates {
        if cost < left && !ancestors(directory).any(|above| removed.contains(above)) {
            left -= cost + 1;
            removed.insert(directory.to_vec());
        }
    }

    paths.retain(|path, _| !ancestors(path).any(|above| removed.contains(above)));
}

/// Returns the topmost directories among the paths of a layer, as a list for users.
pub(super) fn describe_directories(paths: &Paths) -> Option<String> {
    const NAMED: usize = 8;
    let mut topmost =
        directories(paths).filter(|directory| !paths.contains_key(split(directory).0));
    let named = topmost.by_ref().take(NAMED);
    let names = named.map(|directory| format!("{:.200}", String::from_utf8_lossy(directory)));
    let list = Vec::from_iter(names).join(", ");
    match topmost.count() {
        _ if list.is_empty() => None,
        0 => Some(list),
        more => Some(format!("{list} and {more} more")),
    }
}

#[cfg(test)]
mod tests {
    use quorun_warden::checkpoint::REGULAR;

    use super::*;

    #[test]
    fn small_and_shallow_directories_stay_outside() {
        let inode = |mode, size| Inode {
            mode,
            size,
            ..Inode::default()
        };
        let mut paths = Paths::new();
        for (directory, files, size) in [
            ("/.session/state", 1, 1 << 30),
            ("/app", 1, 0),
            ("/app/modules", 1000, 0),
            ("/app/modules/a", 200, 0),
            ("/app/src", 200, 0),
            ("/app/src/deep", 100, 0),
            ("/app/src.old", 1, u64::MAX),
            ("/build", 1, 0),
        ] {
            paths.insert(directory.into(), inode(DIRECTORY, 0));
            for n in 0..files {
                paths.insert(format!("{directory}/{n}").into(), inode(REGULAR, size));
            }
        }

        let before = paths.len();
        remove_small_directories(&mut paths);
        let left = Vec::from_iter(directories(&paths).map(String::from_utf8_lossy));
        assert_eq!(
            left,
            ["/app", "/app/modules", "/app/modules/a", "/app/src.old"]
        );
        assert_eq!(before - paths.len(), 304);
        assert_eq!(describe_directories(&paths).as_deref(), Some("/app"));
    }
}
