//! The file of results, by which an interrupted evaluation continues.
//!
//! While an evaluation is unfinished, the file has a line with its id. That id is a part of each
//! idempotency key, so a sample that was submitted but has no result yet joins its job.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

/// Result of a sample.
#[derive(Clone, Deserialize, Serialize)]
pub struct Scored {
    /// Line of the sample in its file.
    pub line: usize,
    /// Place of the sample among those of its problem, from 0.
    pub sample: usize,
    pub task_id: String,
    pub passed: bool,
    pub verdict: String,
    pub message: Option<String>,
    pub job: String,
    /// Digest of all that decides the result.
    pub key: String,
    /// The sample has failed, and its problem has turned out not to be the cause.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirmed: bool,
    /// Plain assertions have judged the sample.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plain_assertions: bool,
    /// The tests ran in another process than the sample. It is absent if no test says so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolated: Option<bool>,
}

#[derive(Deserialize, Serialize)]
#[serde(untagged)]
enum Line {
    Scored(Scored),
    Evaluation { unfinished: Uuid },
}

/// An open file of results.
pub struct Results {
    path: PathBuf,
    file: File,
    /// Id of the evaluation.
    pub id: Uuid,
    /// Results that the file had, by key.
    pub earlier: HashMap<String, Scored>,
}

impl Results {
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        // Windows cannot shorten a file that is open for appending.
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        anyhow::ensure!(file.metadata()?.is_file(), "it is no regular file");
        file.try_lock().context("another evaluation uses it")?;
        let mut text = Vec::new();
        file.read_to_end(&mut text)?;
        let (mut id, mut earlier, mut length) = (None, HashMap::new(), 0);
        for (number, line) in (1..).zip(text.split_inclusive(|byte| *byte == b'\n')) {
            match serde_json::from_slice(line) {
                // The interruption has cut it off.
                _ if number > 1 && !line.ends_with(b"\n") => file.set_len(length)?,
                Ok(Line::Evaluation { unfinished }) => id = Some(unfinished),
                Ok(Line::Scored(scored)) => drop(earlier.insert(scored.key.clone(), scored)),
                Err(_) => bail!("line {number} is no result; name another file with --results"),
            }
            length += line.len() as u64;
        }
        // Without a pass, only another validation of the problems can show that the tests accept anything.
        if !earlier.values().any(|scored: &Scored| scored.passed) {
            earlier
                .values_mut()
                .for_each(|scored| scored.confirmed = false);
        }

        file.seek(SeekFrom::End(0))?;
        let results = Self {
            path: path.to_owned(),
            file,
            id: id.unwrap_or_else(Uuid::now_v7),
            earlier,
        };
        if id.is_none() {
            results.append(&Line::Evaluation {
                unfinished: results.id,
            })?;
        }
        Ok(results)
    }

    pub fn append(&self, line: &impl Serialize) -> anyhow::Result<()> {
        let line = serde_json::to_string(line)? + "\n";
        let written = (&self.file).write_all(line.as_bytes());
        written.with_context(|| format!("write {}", self.path.display()))
    }

    /// Replaces the file by one with these results, in the order of the samples. Unless all samples
    /// have one, the earlier results stay too, because the user may have named a wrong file.
    pub fn finish(mut self, mut all: Vec<Scored>, is_complete: bool) -> anyhow::Result<()> {
        if !is_complete {
            all.iter()
                .for_each(|scored| drop(self.earlier.remove(&scored.key)));
            all.extend(std::mem::take(&mut self.earlier).into_values());
        }
        all.sort_by_key(|scored| (scored.line, scored.sample));
        let new = self.path.with_added_extension("part");
        self.file = File::create(&new).with_context(|| format!("create {}", new.display()))?;
        all.iter().try_for_each(|scored| self.append(scored))?;
        self.file.sync_all()?;
        Ok(std::fs::rename(new, self.path)?)
    }
}

/// Numbers of the samples of each problem: all, and those that have passed.
pub struct Counts(Vec<(usize, usize)>);

impl Counts {
    pub fn of(all: &[Scored]) -> Self {
        let mut counts = BTreeMap::<&str, (usize, usize)>::new();
        for scored in all {
            let (samples, passed) = counts.entry(&scored.task_id).or_default();
            *samples += 1;
            *passed += usize::from(scored.passed);
        }
        Self(counts.into_values().collect())
    }

    pub fn problems(&self) -> usize {
        self.0.len()
    }

    /// Returns the mean probability that one of `k` samples of a problem passes, or null if a problem
    /// has fewer.
    pub fn pass_at(&self, k: usize) -> Value {
        let chances = self.0.iter().map(|&(samples, passed)| {
            let fails =
                |drawn| (samples - passed).saturating_sub(drawn) as f64 / (samples - drawn) as f64;
            (k <= samples).then(|| 1.0 - (0..k).map(fails).product::<f64>())
        });
        chances
            .sum::<Option<f64>>()
            .map(|sum| sum / self.0.len() as f64)
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pass_at_k_draws_without_replacement() {
        let counts = Counts(vec![(4, 1), (5, 0)]);
        assert_eq!([1, 2, 4].map(|k| counts.pass_at(k)), [0.125, 0.25, 0.5]);
        assert!(counts.pass_at(5).is_null() && Counts(Vec::new()).pass_at(1).is_null());
    }
}
