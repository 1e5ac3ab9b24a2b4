//! Grades for the problems of other owners, which their submitters cannot remove.

use quorun_model::RULES_SAFE_DEFAULTS;

use super::records;
use crate::grades::{Grade, Keeping};
use crate::keys::grades as keys;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Returns whether only the owner of the problem can remove a grade.
pub(in crate::rules) fn is_protected<S>(tx: &Transaction<S>, grade: &Grade) -> bool {
    tx.counters.rules >= RULES_SAFE_DEFAULTS && grade.author != grade.owner
}

/// A protected grade without its end user. It keeps the submitting owner, the time and the result.
pub(in crate::rules) struct Anonymous {
    grade: Grade,
    /// Lost scores of the owner, whose totals end with its last grade.
    lost: u64,
}

impl Anonymous {
    /// Returns `None` if the grade is not protected.
    pub(in crate::rules) fn of<S: Store>(
        tx: &Transaction<S>,
        grade: &Grade,
    ) -> Result<Option<Self>, StoreError> {
        if !is_protected(tx, grade) {
            return Ok(None);
        }
        Ok(Some(Self {
            lost: tx.view().grade_totals(&grade.owner)?.lost,
            grade: Grade {
                end_user: String::new(),
                // They can name the end user too.
                labels: Vec::new(),
                program: Keeping::NotKept,
                bytes: 0,
                ..grade.clone()
            },
        }))
    }

    /// Takes the place of the original, which must have been removed.
    pub(in crate::rules) fn write<S: Store>(
        self,
        tx: &mut Transaction<S>,
    ) -> Result<(), StoreError> {
        let owner = &self.grade.owner;
        records::write(tx, &self.grade)?;
        let forgotten = self
            .lost
            .saturating_sub(tx.view().grade_totals(owner)?.lost);
        records::count_lost(tx, &keys::owner_totals(owner), forgotten)
    }
}
