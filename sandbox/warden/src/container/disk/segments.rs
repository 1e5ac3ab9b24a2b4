//! Reading and writing of segments, whose bytes are with the node.

use std::io;

use quorun_warden::checkpoint::{INLINE, Place, SegmentInfo};
use quorun_warden::protocol::channels::{PIECE, Receiver, Sender};
use quorun_warden::protocol::container::{Saving, Upcall};

use super::node::Node;

/// Gap up to which reading on is cheaper than asking anew, in bytes.
const SKIPPED: u64 = 1 << 20;

/// Reader that is fast if it is asked in the order of the places.
pub(super) struct Reader {
    node: Node,
    segment: u32,
    /// The rest of the segment.
    rest: Option<Receiver>,
    /// Bytes of the segment, from `offset` on.
    buffer: Vec<u8>,
    offset: u64,
}

impl Reader {
    /// Creates a reader that has the beginning of one segment at hand.
    pub(super) const fn new(node: Node, segment: u32, buffer: Vec<u8>) -> Self {
        Self {
            node,
            segment,
            rest: None,
            buffer,
            offset: 0,
        }
    }

    pub(super) fn read(&mut self, place: Place) -> io::Result<&[u8]> {
        let has = self.offset..=self.offset + self.buffer.len() as u64 + SKIPPED;
        if place.segment != self.segment || !has.contains(&place.offset) {
            *self = Self {
                offset: place.offset,
                ..Self::new(self.node.clone(), place.segment, Vec::new())
            };
        }
        loop {
            let from = (place.offset - self.offset) as usize;
            if from + place.length as usize <= self.buffer.len() {
                return Ok(&self.buffer[from..][..place.length as usize]);
            }
            self.offset += self.buffer.drain(..from.min(self.buffer.len())).len() as u64;
            let rest = match &mut self.rest {
                Some(rest) => rest,
                none => none.insert(self.node.ask(&Upcall::Segment(
                    self.segment,
                    self.offset + self.buffer.len() as u64,
                ))?),
            };
            self.buffer.extend(self.node.next(rest)?);
        }
    }
}

/// Writer of the new segments of a checkpoint. It takes all chunks first, and then the records.
pub(super) struct Writer<'a> {
    node: Node,
    replies: &'a Sender,
    max_bytes: u64,
    current: SegmentInfo,
    unsent: Vec<u8>,
    finished: Vec<SegmentInfo>,
}

impl<'a> Writer<'a> {
    pub(super) const fn new(node: Node, replies: &'a Sender, id: u32, max_bytes: u64) -> Self {
        Self {
            node,
            replies,
            max_bytes,
            current: empty(id),
            unsent: Vec::new(),
            finished: Vec::new(),
        }
    }

    pub(super) fn chunk(&mut self, bytes: &[u8]) -> io::Result<Place> {
        let place = self.append(bytes)?;
        self.current.records_at = self.current.size;
        Ok(place)
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<Place> {
        if self.current.size + bytes.len() as u64 > self.max_bytes {
            self.end_segment()?;
        }
        let place = Place {
            segment: self.current.id,
            offset: self.current.size,
            length: bytes.len() as u32,
        };
        self.current.size += bytes.len() as u64;
        self.unsent.extend_from_slice(bytes);
        if self.unsent.len() >= PIECE {
            self.flush()?;
        }
        Ok(place)
    }

    fn flush(&mut self) -> io::Result<()> {
        for piece in self.unsent.chunks(4 * PIECE) {
            self.node
                .reply(self.replies, &Saving::Data(piece.to_vec()))?;
        }
        self.unsent.clear();
        Ok(())
    }

    fn end_segment(&mut self) -> io::Result<()> {
        if self.current.size > 0 {
            self.flush()?;
            self.current.is_inline = self.current.size <= INLINE;
            self.node
                .reply(self.replies, &Saving::Segment(self.current))?;
            self.finished.push(self.current);
            self.current = empty(self.current.id + 1);
        }
        Ok(())
    }

    /// Returns the new segments, and the bytes of the last one if it is inline.
    pub(super) fn finish(mut self) -> io::Result<(Vec<SegmentInfo>, Vec<u8>)> {
        let inline = if self.current.size <= INLINE {
            self.unsent.clone()
        } else {
            Vec::new()
        };
        self.end_segment()?;
        Ok((self.finished, inline))
    }
}

const fn empty(id: u32) -> SegmentInfo {
    SegmentInfo {
        id,
        size: 0,
        records_at: 0,
        is_inline: false,
    }
}
