//! The last checkpoint, and how the next one follows from it.
//!
//! A checkpoint adds the changed paths as new segments. It also *retires* old ones, whose records
//! and chunks it writes again as far as they are in use:
//!
//! - the inline segment, so that small changes collect there and need no stored file;
//! - segments of which less than half is in use;
//! - small segments, when a review finds [`MERGED`] of about the same size. So a checkpoint has few
//!   segments, and a byte is written again at most a few times.
//!
//! The node can *offer* an upload as a segment without records. It stays if a new record uses it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};
use std::ops::Range;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use quorun_warden::checkpoint::{
    self, ChunkHash, DIRECTORY, Extent, FIFO, Inode, LINK, Place, REGULAR, Record, SegmentInfo,
    State, TYPE,
};
use quorun_warden::protocol::channels::Sender;
use quorun_warden::protocol::container::Offer;
use rustix::fs::{OFlags, Stat};
use rustix::io::Errno;

use super::budget::Budget;
use super::node::Node;
use super::paths::{self, Root, if_there};
use super::segments::{Reader, Writer};
use super::targets::Targets;
use super::tracker::{Seen, Tracker};
use crate::container::attributes;

const MERGED: usize = 8;
/// Time in which Linux takes a lease away from a program that does not give it up.
const LEASE_TIMEOUT: Duration = Duration::from_secs(50);
/// Number of replaced bytes after which all segments are reviewed.
const REVIEW_AFTER: u64 = 256 << 10;
/// Bytes that a replaced record counts towards that, beside its chunks.
const RECORD_BYTES: u64 = 64;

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
    File {
        file: File,
        data: Vec<Range<u64>>,
        inode: Inode,
    },
    Other(State),
    /// Nothing, because a program has just removed it.
    Gone,
}

/// The paths and the bytes of an inline segment, which the next checkpoint writes again.
struct InlineSegment {
    paths: BTreeSet<Vec<u8>>,
    bytes: Vec<u8>,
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
    /// The last checkpoint's only new segment, if that is inline.
    recent: Option<InlineSegment>,
    /// Segments that were offered since the last checkpoint.
    offered: BTreeSet<u32>,
    /// Bytes that were replaced since the last review.
    replaced: u64,
}

/// Returns the class of a segment's size: 0 up to 64 KiB, 1 up to 512 KiB, 2 up to 4 MiB, and so
/// on.
fn size_class(segment: &SegmentInfo) -> u32 {
    (segment.size / checkpoint::INLINE)
        .max(1)
        .ilog(MERGED as u64)
}

/// Reads the records of a checkpoint. That of a later segment replaces an earlier one of its path.
fn read_records(
    reader: &mut Reader,
    segments: &[SegmentInfo],
) -> io::Result<BTreeMap<Vec<u8>, Held>> {
    let mut records = BTreeMap::new();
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
            let record_length = before - bytes.len();
            budget.spend(record_length, 0)?;
            let held = Held {
                state,
                since,
                segment: segment.id,
                length: record_length as u32,
            };
            records.insert(path, held);
        }
    }
    Ok(records)
}

/// Opens a file or a directory, and waits while a program has a lease on it. Returns `None` if it is
/// gone.
fn open_after_lease(root: &mut Root, path: &[u8]) -> io::Result<Option<File>> {
    let began = Instant::now();
    loop {
        match if_there(root.open(path, OFlags::RDONLY)) {
            Err(Errno::AGAIN) if began.elapsed() < LEASE_TIMEOUT => {
                std::thread::sleep(Duration::from_millis(20));
            }
            opened => return Ok(opened?.map(File::from)),
        }
    }
}

/// Returns the time of the last modification, in seconds and nanoseconds.
fn modification_time(found: &Stat) -> (i64, u32) {
    match found.st_mtime_nsec as i32 {
        // gVisor counts backwards before 1970.
        before @ ..0 => (found.st_mtime - 1, (before + 1_000_000_000).cast_unsigned()),
        after => (found.st_mtime, after.cast_unsigned()),
    }
}

impl Journal {
    pub(super) fn load(node: Node, segments: &[SegmentInfo]) -> io::Result<Self> {
        let mut reader = Reader::new(node.clone(), 0, Vec::new());
        let records = read_records(&mut reader, segments)?;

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
            offered: BTreeSet::new(),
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

    /// Adds a stored file as a segment whose chunks the next checkpoint can use, and returns its ID.
    pub(super) fn offer(&mut self, offer: &Offer) -> u32 {
        let id = self.next_id;
        for &(hash, offset, length) in &offer.chunks {
            let known = self.chunks.get(&hash);
            if !known.is_some_and(|place| self.has_segment(place.segment)) {
                let place = Place {
                    segment: id,
                    offset,
                    length,
                };
                self.chunks.insert(hash, place);
            }
        }

        let segment = SegmentInfo {
            id,
            size: offer.size,
            records_at: offer.size,
            is_inline: false,
        };
        self.segments.insert(id, segment);
        self.offered.insert(id);
        self.next_id += 1;
        // Its bytes count as those of the last segment, which it no longer is.
        self.recent = None;
        id
    }

    /// Removes the offered segments that none of the changed paths uses.
    fn decline_offers(&mut self, states: &BTreeMap<Vec<u8>, State>) {
        let mut unused = std::mem::take(&mut self.offered);
        for extent in states.values().flat_map(State::extents) {
            unused.remove(&extent.place.segment);
        }
        self.segments.retain(|id, _| !unused.contains(id));
    }

    /// Returns the writer of the next checkpoint's new segments.
    pub(super) fn writer<'a>(&self, replies: &'a Sender, segment_bytes: u64) -> Writer<'a> {
        Writer::new(self.node.clone(), replies, self.next_id, segment_bytes)
    }

    /// Forgets what was written for a checkpoint that has not come about.
    pub(super) fn forget_new_chunks(&mut self) {
        self.chunks.retain(|_, place| place.segment < self.next_id);
    }

    /// Ends the next checkpoint with the states of the changed paths. Returns the IDs of all
    /// segments.
    pub(super) fn commit(
        &mut self,
        states: BTreeMap<Vec<u8>, State>,
        mut writer: Writer<'_>,
        tracker: &mut Tracker,
    ) -> io::Result<Vec<u32>> {
        self.decline_offers(&states);
        let mut paths = self.update_records(states, tracker)?;
        if !paths.is_empty() {
            let at_hand = self.retire_segments(&mut paths);
            self.move_chunks(&paths, at_hand, &mut writer)?;
            self.write_records(&mut paths, &mut writer)?;
        }
        self.targets.trim(self.records.len());

        let (new, bytes) = writer.finish()?;
        if let Some(last) = new.last() {
            self.next_id = last.id + 1;
            self.recent = if new.len() == 1 && last.is_inline && !paths.is_empty() {
                Some(InlineSegment { paths, bytes })
            } else {
                None
            };
        }
        self.segments
            .extend(new.into_iter().map(|segment| (segment.id, segment)));
        Ok(self.segments.keys().copied().collect())
    }

    /// Takes over the states that differ from their records, and returns their paths.
    fn update_records(
        &mut self,
        states: BTreeMap<Vec<u8>, State>,
        tracker: &mut Tracker,
    ) -> io::Result<BTreeSet<Vec<u8>>> {
        let mut paths = BTreeSet::new();
        for (path, state) in states {
            let old = self.records.get(&path);
            if *old.map_or(&State::Reverted, |old| &old.state) == state {
                continue;
            }

            let old_extents = old.iter().flat_map(|old| old.state.extents());
            let old_bytes: u64 = old_extents
                .map(|extent| u64::from(extent.place.length))
                .sum();
            self.replaced += old_bytes + RECORD_BYTES;
            tracker.spend(path.len())?;

            // The record gets its true segment and length when it is written.
            let held = Held {
                state,
                since: old.map_or(self.next_id, |old| old.since),
                segment: self.next_id,
                length: 0,
            };
            self.records.insert(path.clone(), held);
            paths.insert(path);
        }
        Ok(paths)
    }

    /// Describes a path that has changed.
    pub(super) fn describe(&mut self, tracker: &mut Tracker, path: &[u8]) -> io::Result<Found> {
        let stamp = match tracker.seen(path) {
            None => return Ok(Found::Other(State::Reverted)),
            Some(Seen::Removed { is_directory }) => {
                return Ok(Found::Other(State::Removed { is_directory }));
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
            REGULAR | DIRECTORY => {
                let Some(file) = open_after_lease(root, path)? else {
                    return Ok(Found::Gone);
                };
                // A program can have replaced the path since the first look.
                found = rustix::fs::fstat(&file)?;
                inode.attributes = attributes::read(file.as_fd()).into();
                if found.st_mode & TYPE == REGULAR {
                    inode.size = found.st_size as u64;
                    content = Some((paths::data_of(&file, inode.size)?, file));
                }
            }
            _ => return Ok(Found::Gone),
        }

        if found.st_nlink > 1 && found.st_mode & TYPE != DIRECTORY {
            inode.links = self.link_number(&found);
        }
        inode.in_image = stamp.in_image;
        inode.mode = found.st_mode;
        inode.owner = self.owner_of(path, (found.st_uid, found.st_gid));
        inode.modified = modification_time(&found);
        Ok(match content {
            Some((data, file)) => Found::File { file, data, inode },
            None => Found::Other(State::Present(inode)),
        })
    }

    /// Returns the number that all names of a file with hard links share.
    fn link_number(&self, found: &Stat) -> u64 {
        match self.links.get(&found.st_ino) {
            Some(restored) => *restored,
            // 0 stands for a file with one name.
            None => self.new_links.hash_one((found.st_dev, found.st_ino)) | 1,
        }
    }

    /// Returns the owner to record. A native sandbox has one user, whose ID depends on the node. A
    /// move to another node changes no file, so the recorded owner stays.
    fn owner_of(&self, path: &[u8], found: (u32, u32)) -> (u32, u32) {
        match self.records.get(path).map(|held| &held.state) {
            Some(State::Present(inode)) if crate::supervision::is_on() => inode.owner,
            _ => found,
        }
    }

    /// Cuts the bytes that a file has from an offset on, writes the new chunks, and adds the
    /// extents.
    pub(super) fn store(
        &mut self,
        start: u64,
        bytes: impl Read,
        writer: &mut Writer<'_>,
        extents: &mut Vec<Extent>,
    ) -> io::Result<()> {
        checkpoint::cut(bytes, |at, hash, bytes| {
            let place = match self.chunks.get(&hash) {
                Some(place) if self.has_segment(place.segment) => *place,
                _ => {
                    let place = writer.chunk(bytes)?;
                    self.chunks.insert(hash, place);
                    place
                }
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
    fn has_segment(&self, segment: u32) -> bool {
        segment >= self.next_id || self.segments.contains_key(&segment)
    }

    /// Returns whether a record and all its chunks are in segments that stay.
    fn stays_in_place(&self, held: &Held) -> bool {
        let mut extents = held.state.extents().iter();
        self.has_segment(held.segment)
            && extents.all(|extent| self.has_segment(extent.place.segment))
    }

    /// Retires segments, and adds the paths whose records must be written again. Returns the bytes
    /// of the last segment if they are at hand, and otherwise none.
    fn retire_segments(&mut self, paths: &mut BTreeSet<Vec<u8>>) -> Vec<u8> {
        let had_inline = self.segments.values().any(|segment| segment.is_inline);
        self.segments.retain(|_, segment| !segment.is_inline);

        let is_review_due = self.replaced >= REVIEW_AFTER;
        if let Some(recent) = self.recent.take()
            && !is_review_due
        {
            paths.extend(recent.paths);
            return recent.bytes;
        }

        // This looks at all records, so it waits until several segments have been added.
        if had_inline || is_review_due || self.crowded_class(2 * MERGED).is_some() {
            self.review();
            for (path, held) in &self.records {
                if !self.stays_in_place(held) {
                    paths.insert(path.clone());
                }
            }
        }
        Vec::new()
    }

    /// Writes the chunks again that some paths have in retired segments, and updates their records.
    /// `at_hand` is the beginning of the last segment.
    fn move_chunks(
        &mut self,
        paths: &BTreeSet<Vec<u8>>,
        at_hand: Vec<u8>,
        writer: &mut Writer<'_>,
    ) -> io::Result<()> {
        let retired_places: BTreeSet<Place> = paths
            .iter()
            .filter_map(|path| self.records.get(path))
            .flat_map(|held| held.state.extents())
            .map(|extent| extent.place)
            .filter(|place| !self.has_segment(place.segment))
            .collect();

        let mut reader = Reader::new(self.node.clone(), self.next_id.saturating_sub(1), at_hand);
        let mut new_places = BTreeMap::new();
        for place in retired_places {
            new_places.insert(place, writer.chunk(reader.read(place)?)?);
        }

        for path in paths {
            if let Some(held) = self.records.get_mut(path)
                && let State::Present(inode) = &mut held.state
            {
                for extent in &mut inode.extents {
                    extent.place = *new_places.get(&extent.place).unwrap_or(&extent.place);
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
        for place in self.chunks.values() {
            *used.entry(place.segment).or_default() += u64::from(place.length);
        }
        for held in self.records.values() {
            *used.entry(held.segment).or_default() += u64::from(held.length);
        }

        self.segments
            .retain(|id, segment| used.get(id).is_some_and(|used| 2 * used >= segment.size));
        while let Some(crowded) = self.crowded_class(MERGED) {
            self.segments
                .retain(|_, segment| size_class(segment) != crowded);
        }
    }

    /// Returns a class of small segments that has at least this many.
    fn crowded_class(&self, count: usize) -> Option<u32> {
        (0..3).find(|small| {
            let segments = self.segments.values();
            segments
                .filter(|segment| size_class(segment) == *small)
                .count()
                >= count
        })
    }

    /// Writes the records of some paths. Leaves out those that would only revert what no segment
    /// has.
    fn write_records(
        &mut self,
        paths: &mut BTreeSet<Vec<u8>>,
        writer: &mut Writer<'_>,
    ) -> io::Result<()> {
        for path in std::mem::take(paths) {
            let Some(Held { state, since, .. }) = self.records.remove(&path) else {
                continue;
            };
            if state == State::Reverted && self.segments.range(since..).next().is_none() {
                continue;
            }

            let record = Record { path, since, state };
            let place = writer.append(&record.encode()?)?;
            let held = Held {
                state: record.state,
                since,
                segment: place.segment,
                length: place.length,
            };
            self.records.insert(record.path.clone(), held);
            paths.insert(record.path);
        }
        Ok(())
    }
}
