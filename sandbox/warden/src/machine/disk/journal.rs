//! The last checkpoint, and how the next one follows from it.
//!
//! A checkpoint adds the changed paths as new segments. It also *retires* old ones, whose records and
//! chunks it writes again as far as they are in use:
//!
//! - the inline segment, so that small changes collect there and need no stored file;
//! - segments of which less than half is in use;
//! - small segments, when a review finds [`MERGED`] of about the same size. So a checkpoint has few
//!   segments, and a byte is written again at most a few times.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};
use std::ops::Range;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use quorun_warden::checkpoint::{
    self, ChunkHash, Extent, FIFO, FOLDER, Inode, LINK, Place, REGULAR, Record, SegmentInfo, State,
    TYPE,
};
use quorun_warden::protocol::channels::Sender;
use rustix::fs::OFlags;
use rustix::io::Errno;

use super::budget::Budget;
use super::node::Node;
use super::paths::{self, if_there};
use super::segments::{Reader, Writer};
use super::targets::Targets;
use super::tracker::{Seen, Tracker};
use crate::machine::attributes;

const MERGED: usize = 8;
/// Time in which Linux takes a lease away from a program that does not give it up.
const LEASE_TIMEOUT: Duration = Duration::from_secs(50);
/// Number of replaced bytes after which all segments are reviewed.
const REVIEW_AFTER: u64 = 256 << 10;

/// A record, and where the checkpoint has it.
pub(super) struct Held {
    pub(super) state: State,
    since: u32,
    segment: u32,
    length: u32,
}

/// What is at a path that has changed.
pub(super) enum Found {
    /// A regular file with the ranges of its data. The inode has no extents yet.
    File(File, Vec<Range<u64>>, Inode),
    Other(State),
    /// Nothing, because a program has just removed it.
    Gone,
}

pub(super) struct Journal {
    pub(super) node: Node,
    pub(super) records: BTreeMap<Vec<u8>, Held>,
    /// Numbers of the restored files with hard links, by their inodes.
    pub(super) links: HashMap<u64, u64>,
    /// Gives the numbers of all others.
    new_links: RandomState,
    targets: Targets,
    segments: BTreeMap<u32, SegmentInfo>,
    next_id: u32,
    /// Places of chunks. Some may be in segments that are retired.
    chunks: HashMap<ChunkHash, Place>,
    /// Paths and bytes of the last checkpoint's only new segment, if that is inline.
    recent: Option<(BTreeSet<Vec<u8>>, Vec<u8>)>,
    /// Bytes that were replaced since the last review.
    replaced: u64,
}

/// Returns the class of a segment's size: 0 up to 64 KiB, 1 up to 512 KiB, 2 up to 4 MiB, and so on.
fn class(segment: &SegmentInfo) -> u32 {
    (segment.size / checkpoint::INLINE)
        .max(1)
        .ilog(MERGED as u64)
}

impl Journal {
    pub(super) fn load(node: Node, segments: &[SegmentInfo]) -> io::Result<Self> {
        let (mut reader, mut records) = (Reader::new(node.clone(), 0, Vec::new()), BTreeMap::new());
        let mut budget = Budget::default();
        for segment in segments {
            let length = u32::try_from(segment.size.saturating_sub(segment.records_at))
                .map_err(io::Error::other)?;
            let mut bytes = reader.read(Place {
                segment: segment.id,
                offset: segment.records_at,
                length,
            })?;
            while !bytes.is_empty() {
                let before = bytes.len();
                let Record { path, since, state } = Record::take(&mut bytes)?;
                budget.spend(before - bytes.len(), 0)?;
                records.insert(
                    path,
                    Held {
                        state,
                        since,
                        segment: segment.id,
                        length: (before - bytes.len()) as u32,
                    },
                );
            }
        }
        let mut journal = Self {
            node,
            records,
            links: HashMap::new(),
            new_links: RandomState::new(),
            targets: Targets::default(),
            segments: segments
                .iter()
                .map(|segment| (segment.id, *segment))
                .collect(),
            next_id: segments.last().map_or(0, |last| last.id + 1),
            chunks: HashMap::new(),
            recent: None,
            replaced: 0,
        };
        journal.index_chunks();
        Ok(journal)
    }

    fn index_chunks(&mut self) {
        self.chunks.clear();
        self.chunks.reserve(self.records.len());
        self.chunks.extend(
            self.records
                .values()
                .flat_map(|held| held.state.extents())
                .map(|extent| (extent.hash, extent.place)),
        );
    }

    /// Returns the writer of the next checkpoint's new segments.
    pub(super) fn writer<'a>(&self, replies: &'a Sender, segment_bytes: u64) -> Writer<'a> {
        Writer::new(self.node.clone(), replies, self.next_id, segment_bytes)
    }

    /// Forgets what was written for a checkpoint that has not come about.
    pub(super) fn forget_new_chunks(&mut self) {
        self.chunks.retain(|_, place| place.segment < self.next_id);
    }

    /// Ends the next checkpoint with the states of the changed paths. Returns the IDs of all segments.
    pub(super) fn commit(
        &mut self,
        states: BTreeMap<Vec<u8>, State>,
        mut writer: Writer<'_>,
        tracker: &mut Tracker,
    ) -> io::Result<Vec<u32>> {
        let mut paths = BTreeSet::new();
        for (path, state) in states {
            let old = self.records.get(&path);
            if *old.map_or(&State::Reverted, |old| &old.state) != state {
                let extents = old.iter().flat_map(|old| old.state.extents());
                self.replaced += extents
                    .map(|extent| u64::from(extent.place.length))
                    .sum::<u64>()
                    + 64;
                tracker.spend(path.len())?;
                let since = old.map_or(self.next_id, |old| old.since);
                self.records.insert(
                    path.clone(),
                    Held {
                        state,
                        since,
                        segment: self.next_id,
                        length: 0,
                    },
                );
                paths.insert(path);
            }
        }
        if !paths.is_empty() {
            self.retire(&mut paths, &mut writer)?;
            self.write_records(&mut paths, &mut writer)?;
        }
        self.targets.trim(self.records.len());
        let (new, inline) = writer.finish()?;
        if let Some(last) = new.last() {
            self.next_id = last.id + 1;
            self.recent =
                (new.len() == 1 && last.is_inline && !paths.is_empty()).then_some((paths, inline));
        }
        self.segments
            .extend(new.into_iter().map(|segment| (segment.id, segment)));
        Ok(self.segments.keys().copied().collect())
    }

    /// Describes a path that has changed.
    pub(super) fn describe(&mut self, tracker: &mut Tracker, path: &[u8]) -> io::Result<Found> {
        let stamp = match tracker.seen(path) {
            None => return Ok(Found::Other(State::Reverted)),
            Some(Seen::Removed { is_folder }) => {
                return Ok(Found::Other(State::Removed { is_folder }));
            }
            Some(Seen::Present(stamp)) => stamp,
        };
        let root = &mut tracker.root;
        let Some(mut found) = root.stat(path)? else {
            return Ok(Found::Gone);
        };
        let mut inode = Inode::default();
        let mut content = None;
        match found.st_mode & TYPE {
            FIFO => {}
            LINK => {
                let link = root.open(path, OFlags::PATH);
                inode.target = match if_there(link.and_then(|link| self.targets.read(&link))) {
                    Ok(Some(target)) => target,
                    Ok(None) | Err(Errno::INVAL) => return Ok(Found::Gone),
                    Err(error) => return Err(error.into()),
                };
                inode.size = inode.target.len() as u64;
            }
            REGULAR | FOLDER => {
                let began = Instant::now();
                let opened = loop {
                    match if_there(root.open(path, OFlags::RDONLY)) {
                        Err(Errno::AGAIN) if began.elapsed() < LEASE_TIMEOUT => {
                            std::thread::sleep(Duration::from_millis(20));
                        }
                        opened => break opened?,
                    }
                };
                let Some(file) = opened.map(File::from) else {
                    return Ok(Found::Gone);
                };
                found = rustix::fs::fstat(&file)?;
                inode.attributes = attributes::read(file.as_fd()).into();
                if found.st_mode & TYPE == REGULAR {
                    inode.size = found.st_size as u64;
                    content = Some((paths::data_of(&file, inode.size)?, file));
                }
            }
            _ => return Ok(Found::Gone),
        }
        if found.st_nlink > 1 && found.st_mode & TYPE != FOLDER {
            inode.links = self
                .links
                .get(&found.st_ino)
                .copied()
                .unwrap_or_else(|| self.new_links.hash_one((found.st_dev, found.st_ino)) | 1);
        }
        let inode = Inode {
            in_image: stamp.in_image,
            mode: found.st_mode,
            owner: self.owner_of(path, (found.st_uid, found.st_gid)),
            modified: match found.st_mtime_nsec as i32 {
                // gVisor counts backwards before 1970.
                before @ ..0 => (found.st_mtime - 1, (before + 1_000_000_000).cast_unsigned()),
                after => (found.st_mtime, after.cast_unsigned()),
            },
            ..inode
        };
        Ok(match content {
            Some((data, file)) => Found::File(file, data, inode),
            None => Found::Other(State::Present(inode)),
        })
    }

    /// Returns the owner to record. A native sandbox has one user, whose ID depends on the node. A move
    /// to another node changes no file, so the recorded owner stays.
    fn owner_of(&self, path: &[u8], found: (u32, u32)) -> (u32, u32) {
        match self.records.get(path).map(|held| &held.state) {
            Some(State::Present(inode)) if crate::supervision::is_on() => inode.owner,
            _ => found,
        }
    }

    /// Cuts the bytes that a file has from an offset on, writes the new chunks, and adds the extents.
    pub(super) fn store(
        &mut self,
        start: u64,
        bytes: impl Read,
        writer: &mut Writer<'_>,
        extents: &mut Vec<Extent>,
    ) -> io::Result<()> {
        checkpoint::cut(bytes, |at, hash, bytes| {
            let place = match self
                .chunks
                .get(&hash)
                .filter(|place| self.has(place.segment))
            {
                Some(place) => *place,
                None => *self
                    .chunks
                    .entry(hash)
                    .insert_entry(writer.chunk(bytes)?)
                    .get(),
            };
            extents.push(Extent {
                at: start + at,
                hash,
                place,
            });
            Ok(())
        })
    }

    /// Returns whether a segment belongs to the checkpoint that is being made.
    fn has(&self, segment: u32) -> bool {
        segment >= self.next_id || self.segments.contains_key(&segment)
    }

    /// Retires segments. Writes their chunks again, and adds the paths whose records must follow.
    fn retire(&mut self, paths: &mut BTreeSet<Vec<u8>>, writer: &mut Writer<'_>) -> io::Result<()> {
        let has_inline = self.segments.values().any(|segment| segment.is_inline);
        self.segments.retain(|_, segment| !segment.is_inline);
        let mut at_hand = Vec::new();
        if let Some((recent, bytes)) = self.recent.take().filter(|_| self.replaced < REVIEW_AFTER) {
            paths.extend(recent);
            at_hand = bytes;
        } else if has_inline
            || self.replaced >= REVIEW_AFTER
            || self.crowded_class(2 * MERGED).is_some()
        {
            // This looks at all records, so it waits until several segments have been added.
            self.review();
            let stays = |held: &Held| {
                self.has(held.segment)
                    && held
                        .state
                        .extents()
                        .iter()
                        .all(|extent| self.has(extent.place.segment))
            };
            paths.extend(
                self.records
                    .iter()
                    .filter(|(_, held)| !stays(held))
                    .map(|(path, _)| path.clone()),
            );
        }
        let extents = paths
            .iter()
            .filter_map(|path| self.records.get(path))
            .flat_map(|held| held.state.extents());
        let mut moved: BTreeMap<Place, Place> = extents
            .filter(|extent| !self.has(extent.place.segment))
            .map(|extent| (extent.place, extent.place))
            .collect();
        let mut reader = Reader::new(self.node.clone(), self.next_id.saturating_sub(1), at_hand);
        for place in moved.values_mut() {
            *place = writer.chunk(reader.read(*place)?)?;
        }
        for path in paths.iter() {
            if let Some(Held {
                state: State::Present(inode),
                ..
            }) = self.records.get_mut(path)
            {
                for extent in &mut inode.extents {
                    extent.place = *moved.get(&extent.place).unwrap_or(&extent.place);
                    self.chunks.insert(extent.hash, extent.place);
                }
            }
        }
        Ok(())
    }

    /// Retires the segments that are mostly unused, or too many.
    fn review(&mut self) {
        self.replaced = 0;
        self.index_chunks();
        let mut used: HashMap<u32, u64> = HashMap::new();
        let chunks = self
            .chunks
            .values()
            .map(|place| (place.segment, place.length));
        for (segment, length) in chunks.chain(
            self.records
                .values()
                .map(|held| (held.segment, held.length)),
        ) {
            *used.entry(segment).or_default() += u64::from(length);
        }
        self.segments
            .retain(|id, segment| used.get(id).is_some_and(|used| 2 * used >= segment.size));
        while let Some(crowded) = self.crowded_class(MERGED) {
            self.segments.retain(|_, segment| class(segment) != crowded);
        }
    }

    /// Returns a class of small segments that has at least this many.
    fn crowded_class(&self, count: usize) -> Option<u32> {
        (0..3).find(|small| {
            let segments = self.segments.values();
            segments.filter(|segment| class(segment) == *small).count() >= count
        })
    }

    /// Writes the records of some paths. Leaves out those that would only revert what no segment has.
    fn write_records(
        &mut self,
        paths: &mut BTreeSet<Vec<u8>>,
        writer: &mut Writer<'_>,
    ) -> io::Result<()> {
        for path in std::mem::take(paths) {
            let Some(Held { state, since, .. }) = self.records.remove(&path) else {
                continue;
            };
            if state != State::Reverted || self.segments.range(since..).next().is_some() {
                let record = Record { path, since, state };
                let Place {
                    segment, length, ..
                } = writer.append(&record.encode()?)?;
                self.records.insert(
                    record.path.clone(),
                    Held {
                        state: record.state,
                        since,
                        segment,
                        length,
                    },
                );
                paths.insert(record.path);
            }
        }
        Ok(())
    }
}
