//! Finds the paths that differ from the image, at a cost that follows the last change.
//!
//! Overlayfs copies a file's directories to the writable layer before the file can change, and each copy has
//! a new ctime. A directory that is older than the container therefore holds no change. All other directories are
//! *watched* with inotify. The old ones directly within them are the *frontier*, and get one `stat` each
//! time. On other file systems every directory is watched.
//!
//! The paths of a [layer](super::layer) are old too. They count as seen from the beginning.
//!
//! Events miss three kinds of change:
//!
//! - Writes through a mapping. `/proc` names the files that are mapped or can be.
//! - Writes through another hard link. The other names of a changed file count as changed, and so does
//!   a file that a program [has linked](crate::container::links). Where that cannot be observed, all watched
//!   directories are walked if a changed file has several names, or if a name can have come and gone unseen.
//! - Everything, when the queue has overflowed or a directory has no watch. They are walked then, too.
//!
//! A path that is too long for a checkpoint is only [measured](super::deep). After an error at a path,
//! the others are still examined, and the next refresh walks all directories.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use quorun_warden::checkpoint::{DIRECTORY, FIFO, Inode, LINK, MAX_PATH, MAX_PATHS, REGULAR, TYPE};
use quorun_warden::protocol::container::{STATE, Upcall};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::fs::{Mode, Stat, Uid};

use super::budget::Budget;
use super::deep::DeepTrees;
use super::limit::Exceeded;
use super::node::Node;
use super::paths::{self, Root, below, join, split};
use crate::container::links::Links;
use crate::container::prepare::WRITTEN;
use crate::container::table::{self, OpenFiles};

/// Time within which a second change of a file can leave its ctime as it is, in nanoseconds.
const TICK_NS: i64 = 20_000_000;
/// Time within which an asynchronous write ends, in nanoseconds.
const ASYNC_IO_NS: i64 = 3_000_000_000;
/// Time for which all refreshes may meet an error. Programs could fill the host's disk behind it.
const UNMEASURED_GRACE: Duration = Duration::from_secs(3);
const OVERLAYFS: i64 = 0x794c_7630;
const EVENTS: WatchFlags = WatchFlags::ALL_EVENTS.difference(
    WatchFlags::ACCESS
        .union(WatchFlags::OPEN)
        .union(WatchFlags::CLOSE_NOWRITE),
);

/// Difference between a path and the image.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Seen {
    Removed { is_directory: bool },
    Present(Stamp),
}

/// What `stat` has shown of a path.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Stamp {
    pub(super) in_image: bool,
    inode: u64,
    changed_ns: i64,
    bytes: u64,
    /// Number of its hard links, which is 1 for a directory.
    names: u32,
    /// True if it had only just changed, so that an equal stamp proves nothing.
    is_fresh: bool,
    /// True if it is as the layer has it. `inode` is then its [`outline`].
    is_of_layer: bool,
}

struct Watched {
    watch: Option<i32>,
    /// Names that the image has in the directory, each with whether it is a directory.
    image: BTreeMap<Box<[u8]>, bool>,
}

pub(super) struct Tracker {
    pub(super) root: Root,
    pub(super) max_bytes: u64,
    node: Node,
    /// Path of the root, as `/proc` names it.
    prefix: Vec<u8>,
    /// Device of the root, if it is an overlay.
    overlay: Option<u64>,
    /// Paths whose directories never belong to the frontier.
    exposed: Vec<Vec<u8>>,
    /// Lowest ctime that a change can have.
    start_ns: i64,
    started: Instant,
    inotify: Option<OwnedFd>,
    watches: HashMap<i32, Vec<u8>>,
    watched: BTreeMap<Vec<u8>, Watched>,
    frontier: BTreeSet<Vec<u8>>,
    seen: BTreeMap<Vec<u8>, Seen>,
    bytes: u64,
    open: OpenFiles,
    links: Links,
    /// Paths of the files with several names, by their inodes.
    names: BTreeMap<u64, BTreeSet<Vec<u8>>>,
    /// Those inodes of which a name has changed.
    shared: BTreeSet<u64>,
    /// Those with a name that is not known yet. It can be written and removed before it ever is.
    incomplete: BTreeSet<u64>,
    budget: Budget,
    /// Paths to look at.
    suspects: BTreeSet<Vec<u8>>,
    /// Paths that have changed since the last checkpoint.
    changed: BTreeSet<Vec<u8>>,
    needs_walk: bool,
    /// True if the events are also those of a write through a hard link.
    may_be_linked: bool,
    /// Names that appeared in the last events. They can have gone before they were examined.
    created: BTreeSet<Vec<u8>>,
    lacks_watches: bool,
    has_layer: bool,
    /// True if overlayfs lets programs rename old directories.
    has_redirects: bool,
    /// Topmost paths that are too long for a checkpoint.
    deep: BTreeSet<Vec<u8>>,
    /// First error of the last refresh.
    error: Option<String>,
    /// Time since which each refresh has had one.
    failing_since: Option<Instant>,
    exceeded: Option<Exceeded>,
}

fn changed_ns(found: &Stat) -> i64 {
    found
        .st_ctime
        .saturating_mul(1_000_000_000)
        .saturating_add(found.st_ctime_nsec as i64)
}

/// Returns a hash that tells a path of the layer from another old one that was moved to its place.
fn outline(mode: u32, size: u64, (seconds, nanoseconds): (i64, u32)) -> u64 {
    let size = if mode & TYPE == DIRECTORY { 0 } else { size };
    let parts = [
        mode.into(),
        size,
        seconds.cast_unsigned(),
        nanoseconds.into(),
    ];
    xxhash_rust::xxh3::xxh3_64(parts.map(u64::to_le_bytes).as_flattened())
}

fn outline_of(found: &Stat) -> u64 {
    let modified = (found.st_mtime, found.st_mtime_nsec as u32);
    outline(found.st_mode, found.st_size as u64, modified)
}

fn now_ns() -> i64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .map_or(0, |time| time.as_nanos() as i64)
}

/// Returns a ctime that all later changes have at least, and no earlier one.
fn next_tick(directory: &Path) -> io::Result<i64> {
    let touch = || {
        rustix::fs::chmod(
            directory,
            Mode::from_raw_mode(rustix::fs::stat(directory)?.st_mode),
        )?;
        io::Result::Ok(changed_ns(&rustix::fs::stat(directory)?))
    };
    let first = touch()?;
    for _ in 0..200 {
        std::thread::sleep(Duration::from_millis(11));
        if touch()? > first {
            return Ok(first + 1);
        }
    }
    Err(io::Error::other(
        "the file system does not keep the times of changes",
    ))
}

/// Makes a path count as changed when it is examined next, whatever its times are.
fn distrust(seen: &mut BTreeMap<Vec<u8>, Seen>, path: &[u8]) {
    if let Some(Seen::Present(stamp)) = seen.get_mut(path) {
        stamp.is_fresh = true;
    }
}

/// Creates an inotify instance that counts towards an unused user. Root has only 128 on the whole host.
fn own_inotify() -> io::Result<Option<OwnedFd>> {
    let unused = Uid::from_raw(20_000 + (RandomState::new().hash_one(()) % 40_000) as u32);
    let is_other = std::process::id() == 1
        && rustix::thread::set_thread_res_uid(Uid::ROOT, unused, Uid::ROOT).is_ok();
    let instance = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
    if is_other {
        rustix::thread::set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)?;
        // A change of the user resets this to the host's default.
        rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    }
    Ok(instance)
}

impl Tracker {
    pub(super) fn new(root: &Path, node: Node, links: Links) -> io::Result<Self> {
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let usual = std::fs::read("/sys/module/overlay/parameters/redirect_dir");
        let has_redirects =
            mounts.contains("redirect_dir=on") || usual.is_ok_and(|it| it == b"Y\n");
        let mounts = mounts
            .lines()
            .filter_map(|line| Some(line.split(' ').nth(1)?.replace("\\040", " ").into_bytes()));
        let written = WRITTEN.iter().filter_map(|directory| {
            Some(
                std::fs::canonicalize(directory)
                    .ok()?
                    .into_os_string()
                    .into_vec(),
            )
        });
        let is_overlay = root == Path::new("/") && rustix::fs::statfs(root)?.f_type == OVERLAYFS;
        Ok(Self {
            root: Root::new(root)?,
            max_bytes: u64::MAX,
            node,
            prefix: root
                .as_os_str()
                .as_bytes()
                .strip_suffix(b"/")
                .unwrap_or(root.as_os_str().as_bytes())
                .to_vec(),
            overlay: is_overlay.then_some(rustix::fs::stat(root)?.st_dev),
            exposed: mounts.chain(written).map(|path| join(&path, b"")).collect(),
            start_ns: next_tick(&root.join(&STATE[1..]))?,
            started: Instant::now(),
            inotify: own_inotify()?,
            watches: HashMap::new(),
            watched: BTreeMap::new(),
            frontier: BTreeSet::new(),
            seen: BTreeMap::new(),
            bytes: 0,
            open: OpenFiles::default(),
            links,
            names: BTreeMap::new(),
            shared: BTreeSet::new(),
            incomplete: BTreeSet::new(),
            budget: Budget::default(),
            suspects: BTreeSet::from([Vec::new()]),
            changed: BTreeSet::new(),
            needs_walk: false,
            may_be_linked: false,
            created: BTreeSet::new(),
            lacks_watches: false,
            has_layer: false,
            has_redirects,
            deep: BTreeSet::new(),
            error: None,
            failing_since: None,
            exceeded: None,
        })
    }

    /// Notes the paths that the layer has as the checkpoint has them. It must precede the first refresh.
    pub(super) fn begin_with_layer<'a>(
        &mut self,
        kept: impl Iterator<Item = (Vec<u8>, &'a Inode)>,
    ) -> io::Result<()> {
        /// Space that file systems mostly give a directory, and the unit of that of a file, in bytes.
        const BLOCK: u64 = 4096;
        let stamped = kept.map(|(path, inode)| {
            let stamp = Stamp {
                in_image: false,
                inode: outline(inode.mode, inode.size, inode.modified),
                changed_ns: 0,
                bytes: match inode.mode & TYPE {
                    REGULAR => inode.size.next_multiple_of(BLOCK),
                    DIRECTORY => BLOCK,
                    _ => 0,
                },
                names: 1,
                is_fresh: false,
                is_of_layer: true,
            };
            self.bytes += stamp.bytes;
            (path, Seen::Present(stamp))
        });
        self.seen = stamped.collect();
        self.has_layer = !self.seen.is_empty();
        let samples = self.seen.first_key_value().into_iter();
        for (path, seen) in samples.chain(self.seen.last_key_value()) {
            let found = self.root.stat(path)?.as_ref().map(outline_of);
            if !matches!(seen, Seen::Present(stamp) if found == Some(stamp.inode)) {
                let error = io::Error::other("the engine has changed it in the layer");
                return Err(paths::named(path, error));
            }
        }
        Ok(())
    }

    /// Returns the paths that have changed since the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<Vec<u8>> {
        std::mem::take(&mut self.changed)
    }

    /// Returns whether a path that has changed since the last checkpoint is gone.
    pub(super) fn has_removal(&self) -> bool {
        let is_gone = |path: &Vec<u8>| !matches!(self.seen(path), Some(Seen::Present(_)));
        self.changed.iter().any(is_gone)
    }

    /// Notes that a changed path has not been saved.
    pub(super) fn postpone(&mut self, path: Vec<u8>) {
        self.suspects.insert(path.clone());
        self.changed.insert(path);
    }

    pub(super) fn seen(&self, path: &[u8]) -> Option<Seen> {
        self.seen.get(path).copied()
    }

    /// Returns the stamp of a file with several names. Paths with an equal one are the same file.
    pub(super) fn shared_stamp(&self, path: &[u8]) -> Option<Stamp> {
        match self.seen(path)? {
            Seen::Present(stamp) if stamp.names > 1 => Some(Stamp {
                is_fresh: false,
                ..stamp
            }),
            _ => None,
        }
    }

    /// Returns whether a program had a file open for writing at the last refresh.
    pub(super) fn is_open(&self, path: &[u8]) -> bool {
        let path = [self.prefix_of_programs(), path].concat();
        self.open.written.contains(&path) || self.open.mapped.contains(&path)
    }

    /// Returns what `/proc` shows before the session's paths.
    fn prefix_of_programs(&self) -> &[u8] {
        if crate::supervision::has_namespaces() {
            return &[];
        }
        &self.prefix
    }

    /// Notes a new entry of this size in any list. Returns an error if the memory is nearly used up.
    pub(super) fn spend(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.budget.spend(bytes, self.watches.len())
    }

    /// Returns why the last refresh can have missed changes, if it can.
    pub(super) fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Returns the beginning of a path that is too long for a checkpoint, if there is one.
    pub(super) fn first_long_path(&self) -> Option<String> {
        self.deep.first().map(|path| paths::shortened(path))
    }

    /// Returns the place of one of the session's absolute paths for this process.
    pub(super) fn locate(&self, path: &str) -> PathBuf {
        std::ffi::OsString::from_vec([&self.prefix, path.as_bytes()].concat()).into()
    }

    /// Finds what has changed, and returns the space that all changes take. An error is final.
    pub(super) fn refresh(&mut self) -> Result<u64, Exceeded> {
        if let Some(exceeded) = &self.exceeded {
            return Err(exceeded.clone());
        }
        self.measure()
            .inspect_err(|exceeded| self.exceeded = Some(exceeded.clone()))
    }

    fn measure(&mut self) -> Result<u64, Exceeded> {
        if self.error.take().is_some() {
            self.needs_walk = true;
            self.suspects.insert(Vec::new());
        } else {
            self.failing_since = None;
        }
        self.find_changes()?;
        let bytes = self.measure_deep()? + self.bytes + self.open.nameless.values().sum::<u64>();
        if bytes > self.max_bytes {
            return Err(Exceeded::Bytes(self.max_bytes));
        }

        // Unconfined programs can close a directory to the warden, but can also write anywhere else.
        let is_confined = std::process::id() == 1 || crate::supervision::is_on();
        if let Some(error) = &self.error
            && is_confined
            && self
                .failing_since
                .get_or_insert_with(Instant::now)
                .elapsed()
                > UNMEASURED_GRACE
        {
            return Err(Exceeded::Unmeasured(error.clone()));
        }
        Ok(bytes)
    }

    /// Returns the space of the paths that are too long.
    fn measure_deep(&mut self) -> Result<u64, Exceeded> {
        let mut trees = DeepTrees {
            bytes: 0,
            paths_left: MAX_PATHS.saturating_sub(self.seen.len()),
        };
        let deep = std::mem::take(&mut self.deep);
        for path in &deep {
            self.attempt(path, |tracker, path| {
                let (directory, name) = split(path);
                let Some(directory) = paths::if_there(tracker.root.directory(directory))? else {
                    return Ok(());
                };
                trees.add(directory, name, |bytes| {
                    tracker.budget.spend(bytes, tracker.watches.len())
                })
            })?;
        }
        self.deep = deep;
        Ok(trees.bytes)
    }

    /// Works on a path. An error that is no limit is only noted.
    fn attempt(
        &mut self,
        path: &[u8],
        work: impl FnOnce(&mut Self, &[u8]) -> io::Result<()>,
    ) -> Result<(), Exceeded> {
        if let Err(error) = work(self, path) {
            if let Some(exceeded) = Exceeded::of(&error) {
                return Err(exceeded.clone());
            }
            self.error
                .get_or_insert_with(|| paths::named(path, error).to_string());
        }
        Ok(())
    }

    fn find_changes(&mut self) -> Result<(), Exceeded> {
        self.root.forget();
        // The host's clock may have been set back.
        self.start_ns = self
            .start_ns
            .min(now_ns() - self.started.elapsed().as_nanos() as i64 + 50 * TICK_NS);
        let before = std::mem::replace(&mut self.open, table::open_files());
        let prefix = self.prefix_of_programs().to_vec();
        for open in [&before, &self.open] {
            let own = |path: &Vec<u8>| path.strip_prefix(&prefix[..]).map(<[u8]>::to_vec);
            self.suspects
                .extend(open.written.union(&open.mapped).filter_map(own));
            for path in open.mapped.iter().filter_map(own) {
                distrust(&mut self.seen, &path);
            }
            self.needs_walk |= open.has_other_name;
        }
        // A mounted file, such as `/etc/hostname`, has its events in a directory of the host.
        self.suspects.extend(
            self.exposed
                .iter()
                .map(|path| split(path).0.to_vec())
                .filter(|path| path.starts_with(b"/etc/")),
        );
        let is_first = self.watched.is_empty();
        self.read_events()?;
        match self.links.take() {
            Some(sources) => self.suspects.extend(sources),
            None => self.suspect_known()?,
        }
        for path in &self.frontier {
            if !matches!(self.root.stat(path), Ok(Some(found)) if changed_ns(&found) < self.start_ns)
            {
                self.suspects.insert(path.clone());
            }
        }
        self.examine_suspects()?;
        self.needs_walk |= self.may_be_linked && !self.links.are_observed();
        if (self.needs_walk || self.lacks_watches) && !is_first {
            self.suspect_known()?;
            for path in Vec::from_iter(self.watched.keys().cloned()) {
                self.attempt(&path, Self::walk)?;
            }
            self.examine_suspects()?;
        }
        self.examine_other_names()?;
        self.needs_walk = false;
        self.may_be_linked = false;
        Ok(())
    }

    /// Suspects all paths that the session has written, and those of the image beside them.
    fn suspect_known(&mut self) -> Result<(), Exceeded> {
        let of_image = self.watched.iter().flat_map(|(directory, watched)| {
            watched.image.keys().map(|name| join(directory, name))
        });
        let mut known = Vec::new();
        for path in self.seen.keys().chain(&self.deep).cloned().chain(of_image) {
            self.budget.spend(path.len(), self.watches.len())?;
            known.push(path);
        }
        // They are mostly in order, so this is faster than inserting each.
        self.suspects.append(&mut known.into_iter().collect());
        Ok(())
    }

    /// Returns whether all names of a file are known, count as changed, and show the same state.
    fn have_names_changed(&self, inode: u64) -> bool {
        let Some(names) = self.names.get(&inode) else {
            return false;
        };
        let mut first = None;
        names.iter().all(|path| match self.seen(path) {
            Some(Seen::Present(stamp)) => {
                stamp == *first.get_or_insert(stamp)
                    && stamp.names as usize == names.len()
                    && self.changed.contains(path)
            }
            _ => false,
        })
    }

    /// Makes all names of a file change with one of them.
    fn examine_other_names(&mut self) -> Result<(), Exceeded> {
        let names = self
            .incomplete
            .iter()
            .filter_map(|inode| self.names.get(inode)?.first());
        self.suspects.extend(names.cloned());
        self.examine_suspects()?;
        let mut done = BTreeSet::new();
        while !self.shared.is_empty() {
            for inode in std::mem::take(&mut self.shared) {
                if !self.have_names_changed(inode) && done.insert(inode) {
                    for path in self.names.get(&inode).into_iter().flatten() {
                        distrust(&mut self.seen, path);
                        self.suspects.insert(path.clone());
                    }
                }
            }
            self.examine_suspects()?;
        }
        if self.links.are_observed() {
            self.incomplete.append(&mut done);
            self.incomplete.retain(|inode| {
                self.names.get(inode).is_some_and(|names| {
                    let seen = names.first().and_then(|path| self.seen.get(path));
                    matches!(seen, Some(Seen::Present(stamp)) if stamp.names as usize > names.len())
                })
            });
        }
        Ok(())
    }

    fn read_events(&mut self) -> Result<(), Exceeded> {
        let Some(instance) = &self.inotify else {
            return Ok(());
        };
        let mut buffer = [MaybeUninit::uninit(); 16 << 10];
        let mut events = inotify::Reader::new(instance, &mut buffer);
        let (mut created, mut replaced) = (BTreeSet::new(), BTreeSet::new());
        // Programs may cause events as fast as they are read. The queue holds fewer than this.
        for _ in 0..100_000 {
            let Ok(event) = events.next() else { break };
            let kind = event.events();
            self.needs_walk |= kind.contains(ReadFlags::QUEUE_OVERFLOW);
            let Some(directory) = self.watches.get(&event.wd()) else {
                continue;
            };
            self.suspects.insert(directory.clone());
            let Some(name) = event.file_name() else {
                continue;
            };
            let path = join(directory, name.to_bytes());
            self.budget.spend(path.len(), self.watches.len())?;
            self.may_be_linked |= kind.intersects(ReadFlags::DELETE | ReadFlags::MOVED_TO)
                && (created.contains(&path) || self.created.contains(&path))
                && !path.starts_with(STATE.as_bytes());
            if kind.intersects(ReadFlags::CREATE | ReadFlags::MOVED_TO) {
                created.insert(path.clone());
            }
            if kind.contains(ReadFlags::ISDIR)
                && kind.intersects(ReadFlags::DELETE | ReadFlags::MOVED_FROM | ReadFlags::MOVED_TO)
            {
                replaced.insert(path.clone());
            }
            // A write sets the times when it begins. In gVisor, mappings and extended attributes do not.
            if kind.contains(ReadFlags::MODIFY)
                || kind.intersects(ReadFlags::CLOSE_WRITE | ReadFlags::ATTRIB)
                    && crate::gvisor::is_kernel()
            {
                distrust(&mut self.seen, &path);
            }
            self.suspects.insert(path);
        }
        if !self.links.are_observed() {
            self.created = created;
        }
        replaced
            .iter()
            .for_each(|directory| self.forget_content(directory));
        Ok(())
    }

    fn examine_suspects(&mut self) -> Result<(), Exceeded> {
        while let Some(path) = self.suspects.pop_first() {
            self.attempt(&path, Self::examine)?;
            self.spend(2 * path.len())?;
            if self.seen.len() + self.deep.len() > MAX_PATHS {
                return Err(Exceeded::Paths);
            }
        }
        Ok(())
    }

    fn examine(&mut self, path: &[u8]) -> io::Result<()> {
        let (directory, name) = split(path);
        let image_directory = match self.watched.get(directory) {
            _ if path.is_empty() => Some(true),
            Some(directory) if !paths::is_foreign(path) => directory.image.get(name).copied(),
            _ => return Ok(()),
        };
        let is_async = self.open.has_async_io && self.is_open(path);
        let fresh_ns = now_ns() - if is_async { ASYNC_IO_NS } else { TICK_NS };
        let found = self.root.stat(path)?;
        if path.len() > MAX_PATH {
            match found {
                Some(_) => self.deep.insert(path.to_vec()),
                None => self.deep.remove(path),
            };
            return Ok(());
        }

        let old = found.filter(|found| changed_ns(found) < self.start_ns);
        let is_of_layer = matches!((self.seen(path), old), (Some(Seen::Present(stamp)), Some(old))
            if stamp.is_of_layer && stamp.inode == outline_of(&old));
        let is_old = is_of_layer || image_directory.is_some() && old.is_some();
        let is_directory = found.is_some_and(|found| found.st_mode & TYPE == DIRECTORY);
        if !is_directory {
            self.forget_content(path);
        } else if !self.watched.contains_key(path) {
            let within = join(path, b"");
            if is_old
                && found.map(|found| found.st_dev) == self.overlay
                && !self
                    .exposed
                    .iter()
                    .any(|exposed| exposed.starts_with(&within))
            {
                self.frontier.insert(path.to_vec());
            } else {
                // Without a watch, nothing has shown whether another old directory was moved here.
                if self.has_redirects && self.frontier.contains(path) {
                    self.forget_content(path);
                }
                self.watch(path, image_directory == Some(true))?;
            }
        }
        if is_of_layer {
            return Ok(());
        }
        // A socket is of no use without its process.
        let seen = match found
            .filter(|found| [REGULAR, DIRECTORY, LINK, FIFO].contains(&(found.st_mode & TYPE)))
        {
            _ if is_old => None,
            None => image_directory.map(|is_directory| Seen::Removed { is_directory }),
            Some(found) => Some(Seen::Present(Stamp {
                in_image: image_directory.is_some(),
                inode: if is_directory { 0 } else { found.st_ino },
                changed_ns: changed_ns(&found),
                bytes: paths::space(&found),
                names: if is_directory {
                    1
                } else {
                    paths::link_count(&found)
                },
                is_fresh: changed_ns(&found) >= fresh_ns,
                is_of_layer: false,
            })),
        };
        self.note(path, seen);
        Ok(())
    }

    fn note(&mut self, path: &[u8], new: Option<Seen>) {
        let old = self.seen(path);
        let stamp = |seen| {
            if let Some(Seen::Present(stamp)) = seen {
                Some(stamp)
            } else {
                None
            }
        };
        if old == new && !stamp(old).is_some_and(|old: Stamp| old.is_fresh) {
            return;
        }
        if let Some(old) = stamp(old).filter(|old| old.names > 1) {
            self.shared.insert(old.inode);
            let names = self.names.entry(old.inode).or_default();
            names.remove(path);
            if names.is_empty() {
                self.names.remove(&old.inode);
            }
        }
        if let Some(new) = stamp(new).filter(|new| new.names > 1) {
            self.shared.insert(new.inode);
            self.names
                .entry(new.inode)
                .or_default()
                .insert(path.to_vec());
        }
        self.may_be_linked |= !self.shared.is_empty();
        self.bytes = self.bytes + stamp(new).map_or(0, |new| new.bytes)
            - stamp(old).map_or(0, |old| old.bytes);
        self.changed.insert(path.to_vec());
        match new {
            Some(new) => self.seen.insert(path.to_vec(), new),
            None => self.seen.remove(path),
        };
    }

    /// Begins to watch a directory.
    fn watch(&mut self, path: &[u8], is_in_image: bool) -> io::Result<()> {
        let names = match is_in_image {
            true => self
                .node
                .next(&mut self.node.ask(&Upcall::ImageDirectory(path.to_vec()))?)?,
            false => Vec::new(),
        };
        let names = names
            .split_inclusive(|byte| matches!(byte, 0 | b'/'))
            .filter_map(<[u8]>::split_last);
        let image = names
            .map(|(end, name)| (name.into(), *end == b'/'))
            .collect();
        self.frontier.remove(path);
        self.watched
            .insert(path.to_vec(), Watched { watch: None, image });
        self.may_be_linked = true;
        if self.has_layer {
            let known = self.seen.range(below(path)).map(|(known, _)| known);
            let names = known.filter(|known| split(known).0 == path);
            self.suspects.extend(names.cloned());
        }
        self.walk(path)
    }

    /// Makes sure that a directory has a watch, and then suspects everything in it.
    fn walk(&mut self, path: &[u8]) -> io::Result<()> {
        let (Some(watched), Some(directory)) = (
            self.watched.get_mut(path),
            paths::if_there(self.root.directory(path))?,
        ) else {
            return Ok(());
        };
        let add = |instance| {
            inotify::add_watch(
                instance,
                format!("/proc/self/fd/{}", directory.as_raw_fd()),
                EVENTS,
            )
            .ok()
        };
        watched.watch = self.inotify.as_ref().and_then(add);
        self.lacks_watches |= watched.watch.is_none();
        self.watches
            .extend(watched.watch.map(|watch| (watch, path.to_vec())));
        self.suspects
            .extend(watched.image.keys().map(|name| join(path, name)));
        for (name, _) in self.root.list(path)? {
            self.spend(path.len() + name.len())?;
            self.suspects.insert(join(path, &name));
        }
        Ok(())
    }

    /// Forgets all that was in a directory.
    fn forget_content(&mut self, path: &[u8]) {
        self.frontier.remove(path);
        let own = self.watched.remove_entry(path);
        if own.is_none() && !self.has_layer {
            return;
        }
        for (directory, watched) in self.watched.extract_if(below(path), |_, _| true).chain(own) {
            if let (Some(watch), Some(instance)) = (watched.watch, &self.inotify)
                && self.watches.get(&watch) == Some(&directory)
            {
                self.watches.remove(&watch);
                // The watch of a removed directory is gone already.
                let _ = inotify::remove_watch(instance, watch);
            }
        }
        self.frontier
            .extract_if(below(path), |_| true)
            .for_each(drop);
        self.deep.extract_if(below(path), |_| true).for_each(drop);
        for path in Vec::from_iter(self.seen.range(below(path)).map(|(path, _)| path.clone())) {
            self.note(&path, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorun_warden::protocol::channels::{Connection, Side};

    use super::*;

    #[tokio::test]
    async fn link_that_goes_before_it_is_examined_is_noticed() -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let [state, file, link] = [&STATE[1..], "file", "link"].map(|name| root.path().join(name));
        fs::create_dir_all(&state)?;
        let (connection, ..) = Connection::new(tokio::io::empty(), tokio::io::sink(), Side::Server);
        let mut tracker = Tracker::new(root.path(), Node::new(connection), Links::default())?;
        tracker.watch(b"", false)?;
        fs::write(&file, "old")?;
        tracker.refresh()?;
        tracker.take_changed();

        fs::hard_link(&file, &link)?;
        tracker.read_events()?;
        fs::write(&link, "new")?;
        fs::remove_file(&link)?;
        tracker.refresh()?;
        assert!(tracker.take_changed().contains(b"/file".as_slice()));
        Ok(())
    }
}
