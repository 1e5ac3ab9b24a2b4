//! Cases with a signature that are too large for the Raft log, and so are stored files.

use std::sync::Arc;

use bytes::Bytes;
use quorun_languages::CaseFormat;
use quorun_model::{Content, JobSpec};

use super::calls::move_call;
use super::draft::{Data, DraftJudging};
use super::error::{Error, Invalid};
use super::service::Submissions;
use crate::caller::Principal;

/// Maximum size of a case's arguments, and of its value, in bytes. Nodes convert them in memory.
const MAX_VALUE: u64 = 16 << 20;
/// Maximum total size of the values, in bytes. One request has them all validated.
const MAX_TOTAL: u64 = 256 << 20;

impl Submissions {
    /// Stores the largest arguments and values of a draft with a signature, until the others fit the
    /// limits for inline content.
    pub(super) async fn store_large_cases(
        &self,
        caller: &Principal,
        judging: &mut DraftJudging,
    ) -> Result<(), Error> {
        let (Some(_), Some(tests)) = (&judging.calls.signature, &mut judging.tests) else {
            return Ok(());
        };
        let mut values = Vec::new();
        for (n, test) in tests.iter_mut().enumerate() {
            move_call(test).map_err(|error| error.within(&format!("tests[{n}].")))?;
            values.extend(&mut test.stdin);
            values.extend(&mut test.expected);
        }
        values.sort_by_key(|data: &&mut Data| data.inline().map(<[u8]>::len));

        let mut room = self.ceilings().tests_bytes;
        for data in values {
            let Some(json) = data.inline() else { continue };
            if json.len() <= room.min(self.ceilings().stdin_bytes) {
                room -= json.len();
            } else {
                *data = Data::Stored(self.store(caller, Bytes::copy_from_slice(json)).await?);
            }
        }
        Ok(())
    }

    /// Validates the cases that have stored files against the signature, if there is one.
    pub(super) async fn check_stored_cases(&self, spec: &JobSpec) -> Result<(), Error> {
        let Some(calls) = spec.checker.calls() else {
            return Ok(());
        };
        let Some(format @ CaseFormat::Typed(_)) = CaseFormat::of(calls).map_err(Invalid::from)?
        else {
            return Ok(());
        };
        let format = Arc::new(format);

        let values = spec
            .tests
            .iter()
            .flat_map(|case| case.expected.iter().chain([&case.stdin]));
        let total: u64 = values.map(Content::size).sum();
        if total > MAX_TOTAL {
            return Err(Invalid::too_large("tests", MAX_TOTAL)
                .with_value(total)
                .into());
        }

        for (n, case) in spec.tests.iter().enumerate() {
            if case.stdin.stored().is_none()
                && case.expected.as_ref().and_then(Content::stored).is_none()
            {
                continue;
            }
            let arguments = self
                .read_value(&format!("tests[{n}].arguments"), &case.stdin)
                .await?;
            let returns = match &case.expected {
                Some(value) => Some(
                    self.read_value(&format!("tests[{n}].returns"), value)
                        .await?,
                ),
                None => None,
            };
            let format = Arc::clone(&format);
            let checked = tokio::task::spawn_blocking(move || {
                format.check(Some(&arguments), returns.as_deref())
            });
            let checked = checked.await.map_err(|_| crate::jobs::Error::Stopped)?;
            checked.map_err(|mismatch| Invalid::from(mismatch).within(&format!("tests[{n}].")))?;
        }
        Ok(())
    }

    async fn read_value(&self, field: &str, value: &Content) -> Result<Bytes, Error> {
        if value.size() > MAX_VALUE {
            return Err(Invalid::too_large(field, MAX_VALUE)
                .with_value(value.size())
                .into());
        }
        Ok(self.inner.files.read(value).await?)
    }
}
