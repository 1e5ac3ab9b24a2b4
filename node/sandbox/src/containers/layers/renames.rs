//! Folders that stay out of a layer, so that programs can rename them.
//!
//! Overlayfs refuses to rename a folder of an image, and a layer is one. But what is outside the layer
//! is written at every start, so only small folders are, those nearest to the root first.

use std::collections::{BTreeMap, BTreeSet};

use quorun_warden::checkpoint::{FOLDER, Inode, LAYER_LIST, TYPE, split};

/// Number of paths that stay outside.
const BUDGET: u64 = 400;
/// Bytes of content that take as long to restore as one path.
const BYTES_PER_PATH: u64 = 20_000;

type Paths = BTreeMap<Vec<u8>, Inode>;

/// Returns a path and the folders above it, without the root.
fn ancestors(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(Some(path), |path| Some(split(path).0))
        .take_while(|path| !path.is_empty())
}

/// Returns the folders that programs have made, and not those with the session's variables.
fn folders(paths: &Paths) -> impl Iterator<Item = &[u8]> {
    let internal = split(LAYER_LIST.as_bytes()).0;
    paths
        .iter()
        .filter(|(_, inode)| inode.mode & TYPE == FOLDER)
        .map(|(path, _)| &path[..])
        .filter(move |path| ancestors(path).last() != Some(internal))
}

/// Takes small folders with their content out of the paths of a layer.
pub(super) fn remove_small_folders(paths: &mut Paths) {
    let mut costs = BTreeMap::from_iter(folders(paths).map(|folder| (folder, 0_u64)));
    // Backwards, a folder comes after its content.
    for (path, inode) in paths.iter().rev() {
        let content = costs.get(&path[..]).copied();
        let content = content.unwrap_or(inode.size / BYTES_PER_PATH);
        if let Some(cost) = costs.get_mut(split(path).0) {
            *cost = cost.saturating_add(content).saturating_add(1);
        }
    }

    let mut candidates = Vec::from_iter(costs);
    candidates.sort_by_cached_key(|(folder, cost)| (ancestors(folder).count(), *cost));
    let mut left = BUDGET;
    let mut removed = BTreeSet::<Vec<u8>>::new();
    for (folder, cost) in candidates {
        if cost < left && !ancestors(folder).any(|above| removed.contains(above)) {
            left -= cost + 1;
            removed.insert(folder.to_vec());
        }
    }

    paths.retain(|path, _| !ancestors(path).any(|above| removed.contains(above)));
}

/// Returns the topmost folders among the paths of a layer, as a list for users.
pub(super) fn describe_folders(paths: &Paths) -> Option<String> {
    const NAMED: usize = 8;
    let mut topmost = folders(paths).filter(|folder| !paths.contains_key(split(folder).0));
    let named = topmost.by_ref().take(NAMED);
    let names = named.map(|folder| format!("{:.200}", String::from_utf8_lossy(folder)));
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
    fn small_and_shallow_folders_stay_outside() {
        let inode = |mode, size| Inode {
            mode,
            size,
            ..Inode::default()
        };
        let mut paths = Paths::new();
        for (folder, files, size) in [
            ("/.session/state", 1, 1 << 30),
            ("/app", 1, 0),
            ("/app/modules", 1000, 0),
            ("/app/modules/a", 200, 0),
            ("/app/src", 200, 0),
            ("/app/src/deep", 100, 0),
            ("/app/src.old", 1, u64::MAX),
            ("/build", 1, 0),
        ] {
            paths.insert(folder.into(), inode(FOLDER, 0));
            for n in 0..files {
                paths.insert(format!("{folder}/{n}").into(), inode(REGULAR, size));
            }
        }

        let before = paths.len();
        remove_small_folders(&mut paths);
        let left = Vec::from_iter(folders(&paths).map(String::from_utf8_lossy));
        assert_eq!(
            left,
            ["/app", "/app/modules", "/app/modules/a", "/app/src.old"]
        );
        assert_eq!(before - paths.len(), 304);
        assert_eq!(describe_folders(&paths).as_deref(), Some("/app"));
    }
}
