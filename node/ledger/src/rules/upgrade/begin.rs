//! Activation of rules, one version after the other.
//!
//! All nodes must apply an entry in the same way, so new rules begin with an entry of the log. The
//! log of a new cluster begins with the [`first_commands`]: no job exists yet, so nothing has to be
//! converted. They end with the rules of the previous release, because a founding node may run it.
//! From then on, the leader proposes the command that [`next_rules`] returns, as soon as all nodes
//! know the rules.

use quorun_model::{
    RULES, RULES_AGE_INDEX, RULES_ATTEMPTS, RULES_EDITS, RULES_FAIR_QUEUE, RULES_FILES,
    RULES_HEALTH, RULES_KEEPING, RULES_RECORDS, RULES_SAFE_DEFAULTS, RULES_STORED_SIZE,
    RULES_TEMPLATES,
};

use super::released;
use crate::command::{Command, Reply};
use crate::counters::{AgeIndex, Counters, SizeMethod};
use crate::event::Event;
use crate::keys;
use crate::rules::problems::grades;
use crate::rules::retention::holdings;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Maximum number of jobs that one command converts to new rules, so that no batch takes long to
/// apply.
const AT_ONCE: u32 = 500;

/// Rules with which a new cluster begins, and the oldest under which a node takes work. The previous
/// release must know them, because it can form a cluster with this one.
pub const KNOWN_TO_ALL: u32 = RULES_EDITS;

/// Returns the rules in their order, each with the command that begins them.
const fn steps() -> [(u32, Command); 11] {
    const fn begin(rules: u32) -> (u32, Command) {
        (rules, Command::Begin { rules })
    }
    let limit = AT_ONCE;
    [
        (RULES_AGE_INDEX, Command::OrderByAge { limit }),
        (RULES_STORED_SIZE, Command::Reweigh { limit }),
        begin(RULES_FAIR_QUEUE),
        begin(RULES_TEMPLATES),
        begin(RULES_FILES),
        begin(RULES_KEEPING),
        begin(RULES_RECORDS),
        begin(RULES_HEALTH),
        begin(RULES_ATTEMPTS),
        begin(RULES_EDITS),
        begin(RULES_SAFE_DEFAULTS),
    ]
}

/// Returns the commands with which the log of a new cluster begins. Any node may have to apply them,
/// now or later, so they activate only rules that the previous release knows.
pub fn first_commands() -> impl Iterator<Item = Command> {
    let known = steps()
        .into_iter()
        .filter(|(rules, _)| *rules <= KNOWN_TO_ALL);
    known.map(|(_, command)| command)
}

/// Returns the next command that brings the ledger closer to the newest rules, and the rules that
/// all nodes must know before it is proposed. `None` if the newest rules apply to all jobs.
#[must_use]
pub fn next_rules(counters: &Counters) -> Option<(u32, Command)> {
    let apply = [
        counters.ages == AgeIndex::Kept,
        counters.weights == SizeMethod::Records,
        counters.rules >= RULES_FAIR_QUEUE,
        counters.rules >= RULES_TEMPLATES,
        counters.rules >= RULES_FILES,
        counters.rules >= RULES_KEEPING,
        counters.rules >= RULES_RECORDS,
        counters.rules >= RULES_HEALTH,
        counters.rules >= RULES_ATTEMPTS,
        counters.rules >= RULES_EDITS,
        counters.rules >= RULES_SAFE_DEFAULTS,
    ];
    let mut steps = steps().into_iter().zip(apply);
    steps.find(|(_, applies)| !applies).map(|(step, _)| step)
}

/// Starts the age index of finished jobs. If there are jobs, adds the next `limit` of them.
pub(crate) fn age_index<S: Store>(
    tx: &mut Transaction<S>,
    limit: u32,
) -> Result<Reply, StoreError> {
    let jobs = if has_jobs(tx)? {
        released::index_by_age(tx, limit)?
    } else {
        tx.counters.ages = AgeIndex::Kept;
        0
    };
    Ok(Reply::Ordered { jobs })
}

/// Starts to count the stored size of jobs by their records. If there are jobs, converts the next
/// `limit` of them.
pub(crate) fn stored_size<S: Store>(
    tx: &mut Transaction<S>,
    limit: u32,
) -> Result<Reply, StoreError> {
    if tx.counters.ages != AgeIndex::Kept {
        return Ok(Reply::Reweighed { jobs: 0 });
    }
    // This command can arrive after later rules have begun.
    tx.counters.rules = tx.counters.rules.max(RULES_STORED_SIZE);
    let jobs = if has_jobs(tx)? {
        released::convert_sizes(tx, limit)?
    } else {
        tx.counters.weights = SizeMethod::Records;
        0
    };
    Ok(Reply::Reweighed { jobs })
}

/// Activates the rules [`RULES_FAIR_QUEUE`]: owners take turns within each level of the queue. Jobs
/// that are already queued keep their places, before all new ones. [`RULES_ATTEMPTS`] begin to count
/// the [`holdings`].
pub(crate) fn begin<S: Store>(tx: &mut Transaction<S>, rules: u32) -> Result<Reply, StoreError> {
    if rules > RULES {
        return Err(StoreError::Inconsistent(format!(
            "the rules {rules} begin, and this program knows no later ones than {RULES}; a newer one is needed here"
        )));
    }
    // These rules begin only when the preceding ones apply to all jobs.
    let before = tx.counters.weights == SizeMethod::Records;
    if rules == RULES_FAIR_QUEUE && before && tx.counters.rules < RULES_FAIR_QUEUE {
        tx.counters.rules = RULES_FAIR_QUEUE;
        tx.counters.start_fair_queueing();
    }
    if rules > RULES_FAIR_QUEUE && tx.counters.rules + 1 == rules {
        tx.counters.rules = rules;
        if rules == RULES_ATTEMPTS {
            grades::migration::begin(tx)?;
            holdings::begin(tx)?;
        }
        if rules == RULES_FILES {
            // Nodes with labels announce them now.
            let nodes = tx
                .nodes
                .keys()
                .map(|node| Event::NodeChanged { node: *node });
            tx.events.extend(nodes);
        }
    }
    Ok(Reply::Begun {
        rules: tx.counters.rules,
    })
}

fn has_jobs<S: Store>(tx: &Transaction<S>) -> Result<bool, StoreError> {
    let (from, to) = keys::jobs();
    Ok(tx.first(&from, &to)?.is_some())
}
