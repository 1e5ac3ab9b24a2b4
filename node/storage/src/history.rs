//! The history of a log: the term of each entry, including purged ones.
//!
//! Raft guarantees that the log of every later leader has all committed entries. openraft relies on
//! this. It never compares the committed entries of a follower with those of the leader, and
//! continues after them. The guarantee may be broken by an accident: data directories were restored
//! from copies of different moments, or the cluster was formed again without one of its nodes. That
//! node would then show other jobs than the rest under the same index.
//!
//! Therefore a node compares its own history with the entries that a leader sends, and does not
//! follow a leader whose log lacks entries that are committed here. With a snapshot, which replaces
//! all entries, the leader sends its history. `quorun-consensus` makes these comparisons.
//!
//! A term has one leader. So the terms alone distinguish two histories, unless votes were lost as
//! well. For that case, the first batch of each term is also compared.

use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message;
use quorun_proto::v1::Term;

use crate::entry::{Entry, LogId, Payload};

/// Maximum number of terms. Older ones are dropped, so that a history fits into one value of the
/// log's database.
const MAX_TERMS: usize = 256;

/// The history of this node's log. Cheap to clone.
///
/// A history has the following invariants:
///
/// - Terms and first indices increase.
/// - Nothing is known about entries before the first index of all.
#[derive(Clone, Debug, Default)]
pub struct History(Arc<Mutex<Vec<Term>>>);

/// Encoding of a history on disk.
#[derive(Clone, PartialEq, Message)]
struct Stored {
    #[prost(message, repeated, tag = "1")]
    terms: Vec<Term>,
}

impl History {
    /// Decodes the output of [`encode`](Self::encode).
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, prost::DecodeError> {
        let Stored { terms } = Stored::decode(bytes)?;
        Ok(Self(Arc::new(Mutex::new(terms))))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let terms = self.terms();
        Stored { terms }.encode_to_vec()
    }

    /// Returns the terms, in the form in which they are sent to other nodes.
    #[must_use]
    pub fn terms(&self) -> Vec<Term> {
        self.0.lock().clone()
    }

    /// Returns the index after the last entry whose checksum is known.
    #[must_use]
    pub fn checksums_end(&self) -> u64 {
        let terms = self.0.lock();
        let last = terms.iter().rfind(|term| term.batch_index > 0);
        last.map_or(0, |term| term.batch_index + 1)
    }

    /// Adds an entry that was appended to the log.
    pub(crate) fn push(&self, entry: &Entry) {
        push(&mut self.0.lock(), entry);
    }

    /// Removes the entries from index `end` on.
    pub(crate) fn truncate(&self, end: u64) {
        truncate(&mut self.0.lock(), end);
    }

    /// Sets the entry after which the log now begins. If the history does not have that entry, it
    /// is replaced by one that begins there.
    pub(crate) fn begin_behind(&self, id: LogId) {
        let mut terms = self.0.lock();
        if term_at(&terms, id.index) != Some(id.term) {
            *terms = vec![position(id)];
        }
    }

    /// Adopts the known history of a leader whose snapshot is about to replace the entries up to
    /// `last`.
    pub fn adopt(&self, mut leaders: Vec<Term>, last: LogId) {
        truncate(&mut leaders, last.index + 1);
        let term = Some(last.term);
        if term_at(&leaders, last.index) != term {
            return self.begin_behind(last);
        }
        let mut terms = self.0.lock();
        if term_at(&terms, last.index) == term {
            leaders.extend(terms.iter().filter(|own| own.first_index > last.index));
        }
        leaders.drain(..leaders.len().saturating_sub(MAX_TERMS));
        *terms = leaders;
    }

    /// Returns the first position before index `end` at which the other log certainly has another
    /// entry.
    #[must_use]
    pub fn difference(&self, other: &[Term], end: u64) -> Option<Difference> {
        difference(&self.0.lock(), other, end)
    }

    /// Returns a [`difference`](Self::difference) that Raft cannot mend. It replaces an entry only
    /// from index `settled` on, and only if the terms differ.
    #[must_use]
    pub fn conflict(&self, other: &[Term], end: u64, settled: u64) -> Option<Difference> {
        self.difference(other, end.min(settled)).or_else(|| {
            self.difference(other, end)
                .filter(|found| found.own_term == found.other_term)
        })
    }
}

/// Position at which two logs have different entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Index of the entry.
    pub index: u64,
    /// Its term in this log.
    pub own_term: u64,
    /// Its term in the other log.
    pub other_term: u64,
}

impl std::fmt::Display for Difference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            index,
            own_term,
            other_term,
        } = self;
        if own_term == other_term {
            return write!(f, "entry {index} of term {own_term} is another one there");
        }
        write!(
            f,
            "entry {index} is of term {own_term} here and of term {other_term} there"
        )
    }
}

/// Returns the history of a part of a log. `previous` is the entry before that part.
#[must_use]
pub fn of_part<'a>(
    previous: Option<LogId>,
    entries: impl IntoIterator<Item = &'a Entry>,
) -> Vec<Term> {
    let mut terms: Vec<Term> = previous.map(position).into_iter().collect();
    for entry in entries {
        push(&mut terms, entry);
    }
    terms
}

fn position(id: LogId) -> Term {
    Term {
        term: id.term,
        first_index: id.index,
        ..Term::default()
    }
}

fn push(terms: &mut Vec<Term>, entry: &Entry) {
    let id = entry.id;
    truncate(terms, id.index);
    if terms.last().is_none_or(|last| last.term != id.term) {
        if terms.len() == MAX_TERMS {
            terms.remove(0);
        }
        terms.push(position(id));
    }
    if let Some(last) = terms.last_mut()
        && last.batch_index == 0
        && let Payload::Batch(batch) = &entry.payload
    {
        last.batch_index = id.index;
        last.batch_crc32 = crc32fast::hash(batch);
    }
}

fn truncate(terms: &mut Vec<Term>, end: u64) {
    while terms.pop_if(|last| last.first_index >= end).is_some() {}
    if let Some(last) = terms.last_mut().filter(|last| last.batch_index >= end) {
        (last.batch_index, last.batch_crc32) = (0, 0);
    }
}

fn at(terms: &[Term], index: u64) -> Option<&Term> {
    let behind = terms.partition_point(|term| term.first_index <= index);
    terms.get(behind.checked_sub(1)?)
}

fn term_at(terms: &[Term], index: u64) -> Option<u64> {
    at(terms, index).map(|term| term.term)
}

fn difference(own: &[Term], other: &[Term], end: u64) -> Option<Difference> {
    let begin = own.first()?.first_index.max(other.first()?.first_index);
    // If the known part of the other history begins after `end`, only one fact helps: terms never
    // decrease.
    let last = end.checked_sub(1)?;
    if last < begin {
        let (own, other) = (term_at(own, last)?, other.first()?.term);
        return (other < own).then_some(Difference {
            index: last,
            own_term: own,
            other_term: other,
        });
    }
    let borders = own.iter().chain(other).map(|term| term.first_index);
    let borders = borders.filter(|index| *index > begin).chain([begin]);
    let indices = borders.chain(own.iter().map(|term| term.batch_index));
    let differs = |index: &u64| {
        let (Some(own), Some(other)) = (at(own, *index), at(other, *index)) else {
            return false;
        };
        let batch = |term: &Term| (term.batch_index == *index).then_some(term.batch_crc32);
        own.term != other.term
            || (*index > 0 && batch(own).zip(batch(other)).is_some_and(|(a, b)| a != b))
    };
    let index = indices.filter(|index| *index < end).filter(differs).min()?;
    Some(Difference {
        index,
        own_term: term_at(own, index)?,
        other_term: term_at(other, index)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId { term, index }
    }

    fn batch(term: u64, index: u64, byte: u8) -> Entry {
        Entry {
            id: id(term, index),
            payload: Payload::Batch(vec![byte].into()),
        }
    }

    /// Returns the history of a log that begins with entry `first` and has one batch for each of
    /// `terms`.
    fn log(first: u64, terms: &[u64]) -> Vec<Term> {
        let entries: Vec<Entry> = (first..)
            .zip(terms)
            .map(|(index, term)| batch(*term, index, 0))
            .collect();
        of_part(None, &entries)
    }

    #[test]
    fn leader_log_must_have_committed_entries() {
        let own = log(0, &[0, 1, 1, 1, 3, 3]);
        for (other, end, found) in [
            (log(0, &[0, 1, 1, 1, 3, 3]), 6, None),
            (log(0, &[0, 1, 1, 1, 3, 3, 3, 7]), 6, None),
            // An uncommitted entry may be replaced.
            (log(0, &[0, 1, 1, 1, 3, 4]), 5, None),
            (log(0, &[0, 1, 1, 1, 3, 4]), 6, Some(5)),
            (log(0, &[0, 1, 4]), 6, Some(2)),
            (log(0, &[0, 1, 4]), 2, None),
            // The leader has purged the beginning of its log.
            (log(3, &[1, 3, 3]), 6, None),
            (log(3, &[2, 3, 3]), 6, Some(3)),
            // The leader's log begins after the entries that are committed here.
            (log(50, &[3, 4]), 6, None),
            (log(50, &[2, 4]), 6, Some(5)),
            // There is nothing to compare.
            (Vec::new(), 6, None),
            (log(0, &[1]), 0, None),
        ] {
            let difference = difference(&own, &other, end);
            let index = difference.map(|difference| difference.index);
            assert_eq!(index, found, "{other:?} {end}");
        }
    }

    #[test]
    fn term_led_twice_is_detected_by_first_batch() {
        let own = of_part(Some(id(0, 0)), &[batch(1, 1, 7), batch(1, 2, 8)]);
        let other = of_part(Some(id(0, 0)), &[batch(1, 1, 9), batch(1, 2, 8)]);
        let found = difference(&own, &other, 3).unwrap();
        assert_eq!((found.index, found.own_term, found.other_term), (1, 1, 1));
        assert_eq!(difference(&own, &other, 1), None);
        assert_eq!(difference(&own, &own, 3), None);
    }

    #[test]
    fn history_follows_log() {
        let history = History::default();
        for (index, term) in (0..).zip([0, 1, 1, 2, 2]) {
            history.push(&batch(term, index, 0));
        }
        assert_eq!(history.terms(), log(0, &[0, 1, 1, 2, 2]));
        history.truncate(3);
        assert_eq!(history.terms(), log(0, &[0, 1, 1]));
        history.push(&batch(5, 3, 0));
        assert_eq!(history.terms(), log(0, &[0, 1, 1, 5]));
        let stored = History::decode(&history.encode()).unwrap();
        assert_eq!(stored.terms(), history.terms());
        // A snapshot without a known history replaces the log.
        history.begin_behind(id(6, 90));
        assert_eq!(history.terms(), vec![position(id(6, 90))]);
        // A snapshot replaces the log, and the leader has sent its history.
        history.adopt(log(0, &[0, 1, 1, 5, 6, 6, 8]), id(6, 5));
        history.begin_behind(id(6, 5));
        assert_eq!(history.terms(), log(0, &[0, 1, 1, 5, 6, 6]));
    }

    #[test]
    fn oldest_terms_are_dropped_first() {
        let terms: Vec<u64> = (0..2_000).collect();
        let history = log(0, &terms);
        assert_eq!(history.len(), MAX_TERMS);
        assert_eq!(history.last().unwrap().term, 1_999);
        assert_eq!(difference(&history, &log(0, &terms[..1_900]), 1_900), None);
        let stored = Stored { terms: history };
        assert!(stored.encoded_len() < 8 * 1024);
    }
}
