//! Turns a row into the drafts of its jobs, and keeps those of large rows for further requests.

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use quorun_languages::answers::{Syntax, family};
use quorun_model::{Content, FileHash, StoredContent};
use quorun_text::python_json;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use super::forms::{self, MAX_ROW};
use super::outcome::{Error, Fault, Stop};
use super::problem::{Options, Problem, Reading};
use crate::caller::Principal;
use crate::files::{self, Files};
use crate::jobs;
use crate::submission::{Data, Draft, DraftFile, Invalid, InvalidKind, Submissions};

const START_ANSWER: &str = include_str!("programs/start_answer.py");

/// Size above which a row is large, in bytes. Large rows are read one at a time, and are kept.
const LARGE_ROW: u64 = 64 << 10;
/// Number of other rows that are read at a time. Packed tests can grow a thousandfold.
const SMALL_AT_ONCE: usize = 4;
/// Approximate memory of the rows that are kept, in bytes.
const KEPT_BYTES: u64 = 128 << 20;
/// Approximate memory of a test case without its contents, in bytes.
const CASE_BYTES: usize = 400;
/// Size above which a content is a stored file and not a part of each job, in bytes.
const LARGE_CONTENT: usize = 512 << 10;
/// Number of contents that are stored at a time.
const STORED_AT_ONCE: usize = 8;
/// These keep a job within the default limits of a cluster.
const MAX_CASES: u64 = 100;
const MAX_JOB_WALL_MS: u64 = 3_000_000;

/// Parser of a submission in JSON, as `POST /v1/jobs` takes it.
pub type ReadJob = fn(&[u8]) -> Result<Draft, Invalid>;

/// Text of a row.
#[derive(Clone, Debug)]
pub enum Row {
    /// The request has it.
    Inline(Bytes),
    /// It is a file that the caller has stored.
    Stored(FileHash),
}

/// A row that is ready to judge answers.
pub struct Tests {
    /// The row, without its readings.
    pub problem: Problem,
    /// Digest of the row, its owner and the options.
    pub digest: [u8; 32],
    /// The jobs of each reading.
    pub plans: Vec<Plan>,
    /// The tests may run in the process of the program, if the row's validation shows that they must.
    pub can_share_process: bool,
    /// The tests may become plain assertions, likewise.
    pub can_become_plain: bool,
    /// Approximate memory, in bytes.
    size: usize,
}

/// The jobs of one reading.
pub struct Plan {
    /// Source of `main.py` if that starts the answer.
    pub starter: Option<String>,
    pub parts: Vec<Part>,
}

/// A job without its program.
pub struct Part {
    /// Its share of the score: the number of its cases.
    pub weight: u32,
    pub draft: Draft,
}

#[derive(Clone)]
struct BySize;

impl Weighter<[u8; 32], Arc<Tests>> for BySize {
    fn weight(&self, _: &[u8; 32], tests: &Arc<Tests>) -> u64 {
        tests.size as u64
    }
}

/// Reader of rows.
pub struct Rows {
    submissions: Submissions,
    files: Files,
    read_job: ReadJob,
    kept: Cache<[u8; 32], Arc<Tests>, BySize>,
    large_turn: Arc<Semaphore>,
    small_turns: Arc<Semaphore>,
}

impl Rows {
    pub fn new(submissions: Submissions, files: Files, read_job: ReadJob) -> Self {
        Self {
            submissions,
            files,
            read_job,
            // Few items mean few shards, each of which has room for a large row.
            kept: Cache::with_weighter(64, KEPT_BYTES, BySize),
            large_turn: Arc::new(Semaphore::new(1)),
            small_turns: Arc::new(Semaphore::new(SMALL_AT_ONCE)),
        }
    }

    /// Returns the tests of a row.
    pub async fn load(
        self: &Arc<Self>,
        caller: &Principal,
        row: &Row,
        options: &Options,
    ) -> Result<Arc<Tests>, Stop> {
        let (hash, content) = match row {
            Row::Inline(text) => (
                FileHash::new(Sha256::digest(text).into()),
                Content::Inline(text.clone()),
            ),
            Row::Stored(hash) => (*hash, self.find(caller, *hash).await?),
        };
        let size = content.size();
        if size > MAX_ROW {
            return Err(Fault::unreadable(format!(
                "it has {size} bytes, but the limit is {MAX_ROW}"
            ))
            .into());
        }
        let digest = format!("{hash} {:?} {options:?}", caller.owner_name());
        let digest: [u8; 32] = Sha256::digest(digest).into();

        let rows = Arc::clone(self);
        let caller = caller.clone();
        let options = options.clone();
        if size <= LARGE_ROW {
            let read = async move { rows.read(&caller, content, options, digest).await };
            return in_turn(&self.small_turns, read).await;
        }

        // The task keeps the row, so that the repetition of a request that gives up finds it ready.
        let read = in_turn(&self.large_turn, async move {
            if let Some(tests) = rows.kept.get(&digest) {
                return Ok(tests);
            }
            let tests = rows.read(&caller, content, options, digest).await?;
            rows.kept.insert(digest, Arc::clone(&tests));
            Ok(tests)
        });
        self.kept.get_or_insert_async(&digest, read).await
    }

    /// Forgets a row, so that its contents are stored again. Returns whether it was kept.
    pub fn forget(&self, tests: &Tests) -> bool {
        self.kept.remove(&tests.digest).is_some()
    }

    async fn find(&self, caller: &Principal, hash: FileHash) -> Result<Content, Error> {
        match self.files.usable_by(caller, hash).await {
            Ok(found) => Ok(Content::Stored(StoredContent {
                hash,
                size: found.file.size,
            })),
            Err(error @ files::Error::NotFound(_)) => Err(Invalid {
                kind: InvalidKind::UnknownFile { hash },
                ..Invalid::new("row_sha256", error.to_string())
            }
            .into()),
            Err(error) => Err(error.into()),
        }
    }

    fn read<'a>(
        &'a self,
        caller: &'a Principal,
        content: Content,
        options: Options,
        digest: [u8; 32],
    ) -> BoxFuture<'a, Result<Arc<Tests>, Stop>> {
        Box::pin(async move {
            let text = self.files.read(&content).await.map_err(Error::from)?;

            let read_job = self.read_job;
            let ceilings = *self.submissions.ceilings();
            let parsed = tokio::task::spawn_blocking(move || {
                let mut tests = parse(&text, &options, digest, read_job)?;
                let contents = take_large_contents(&mut tests, &ceilings);
                Ok::<_, Stop>((tests, contents))
            });
            let (tests, contents) = parsed
                .await
                .map_err(|_| Error::from(jobs::Error::Stopped))??;

            let mut stores = Vec::new();
            for (hash, bytes) in contents {
                stores.push(self.store(caller, hash, bytes));
            }
            let stored = stream::iter(stores).buffer_unordered(STORED_AT_ONCE);
            stored.try_collect::<()>().await?;
            Ok(Arc::new(tests))
        })
    }

    /// Stores a content, unless the caller has it.
    fn store<'a>(
        &'a self,
        caller: &'a Principal,
        hash: FileHash,
        bytes: Bytes,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            match self.files.usable_by(caller, hash).await {
                Ok(_) => Ok(()),
                Err(files::Error::NotFound(_)) => {
                    Ok(self.submissions.store(caller, bytes).await.map(drop)?)
                }
                Err(error) => Err(error.into()),
            }
        })
    }
}

/// Waits for a turn, and spends it on a task that outlasts the caller. A caller that gives up before
/// that drops the work, so a row takes memory only within a request or a turn.
async fn in_turn<T: Send + 'static>(
    turns: &Arc<Semaphore>,
    work: impl Future<Output = Result<T, Stop>> + Send + 'static,
) -> Result<T, Stop> {
    let turn = Arc::clone(turns).acquire_owned().await;
    let task = tokio::spawn(async move {
        let _turn = turn;
        work.await
    });
    task.await.map_err(|_| Error::from(jobs::Error::Stopped))?
}

fn parse(
    text: &[u8],
    options: &Options,
    digest: [u8; 32],
    read_job: ReadJob,
) -> Result<Tests, Stop> {
    let text = quorun_text::decode(text, None)
        .map_err(|error| Fault::unreadable(format!("the row {error}")))?;
    let mut problem =
        forms::read(&text, options).map_err(|error| Fault::unreadable(format!("{error:#}")))?;

    let readings = std::mem::take(&mut problem.readings);
    let job = readings
        .first()
        .map_or(&Value::Null, |reading| &reading.job);
    let has_assertions = job["setup"].is_string();
    let may_weaken = job["plain_assertions"] != true && job["isolate_tests"] != true;
    let can_become_plain = may_weaken && has_assertions && job["plain_assertions"].is_null();
    let can_share_process = may_weaken
        && job["isolate_tests"].is_null()
        && (has_assertions || job["unit_tests"].is_object())
        && family(&problem.language) == "python";

    let mut size = problem.test_code.len() + 2 * problem.prompt.len() + problem.preamble.len();
    size += problem.solutions.iter().map(String::len).sum::<usize>();
    let mut plans = Vec::new();
    for Reading { job, start } in readings {
        let mut parts = Vec::new();
        for (weight, job) in split(job, &problem.language)? {
            let json = python_json::text(&job);
            let draft =
                read_job(json.as_bytes()).map_err(|error| Stop::refused(&problem, error))?;
            size += weight as usize * CASE_BYTES + json.len();
            parts.push(Part { weight, draft });
        }
        let starter = (!start.is_empty()).then(|| format!("{START_ANSWER}\n{start}\n"));
        plans.push(Plan { starter, parts });
    }
    Ok(Tests {
        problem,
        digest,
        plans,
        can_share_process,
        can_become_plain,
        size,
    })
}

/// Divides equal and independent cases among jobs, and returns each job with its weight.
fn split(mut job: Value, language: &str) -> Result<Vec<(u32, Value)>, Stop> {
    let is_indivisible = |cases: &Vec<Value>| {
        cases.is_empty() || cases.iter().any(|case| case.get("weight").is_some())
    };
    let is_whole = !job["groups"].is_null()
        || job["stop_on_failure"] == true
        || job["tests"].as_array().is_none_or(is_indivisible);
    let Some(Value::Array(cases)) = job.get_mut("tests").filter(|_| !is_whole).map(Value::take)
    else {
        return Ok(vec![(1, job)]);
    };

    let is_joined = job["setup"].is_string() && Syntax::of(language).joins_assertion;
    let wall_ms = job["limits"]["wall_ms"].as_u64().unwrap_or(1).max(1);
    let most = match is_joined {
        true => 1,
        false => (MAX_JOB_WALL_MS / wall_ms).clamp(1, MAX_CASES) as usize,
    };
    let count = cases.len().div_ceil(most);
    let repeated = (count as u64 - 1) * job.to_string().len() as u64;
    if repeated > MAX_ROW / 4 {
        let reason = format!(
            "its {count} jobs would repeat {repeated} bytes, but the limit is {}",
            MAX_ROW / 4
        );
        return Err(Fault::unreadable(reason).into());
    }

    let mut cases = cases.into_iter();
    let parts = (0..count).map(|_| {
        let own = Vec::from_iter(cases.by_ref().take(most));
        let weight = own.len() as u32;
        let mut part = job.clone();
        part["tests"] = own.into();
        (weight, part)
    });
    Ok(parts.collect())
}

/// Replaces the contents that do not fit into a job by their hashes, and returns them.
fn take_large_contents(
    tests: &mut Tests,
    ceilings: &crate::limits::Ceilings,
) -> Vec<(FileHash, Bytes)> {
    fn data_of(files: &mut [DraftFile]) -> impl Iterator<Item = &mut Data> {
        files.iter_mut().map(|file| &mut file.data)
    }

    let most = LARGE_CONTENT.min(ceilings.stdin_bytes);
    let mut taken = Vec::new();
    for plan in &mut tests.plans {
        let mut of_cases = Vec::new();
        let mut is_exact = false;
        for Part { draft, .. } in &mut plan.parts {
            let judging = &mut draft.judging;
            is_exact = judging
                .checker
                .as_ref()
                .is_some_and(|own| own.kind == "exact");
            for case in judging.tests.iter_mut().flatten() {
                of_cases.extend(case.stdin.iter_mut().chain(&mut case.expected));
            }

            // The other half is for the answer.
            let room = ceilings.source_bytes / 2;
            taken.extend(take_largest(
                data_of(&mut draft.files).collect(),
                most,
                room,
                false,
            ));
            if let Some(own) = &mut judging.unit_tests {
                let files = data_of(&mut own.files).chain(data_of(&mut own.hidden_files));
                taken.extend(take_largest(
                    files.collect(),
                    most,
                    ceilings.tests_bytes,
                    false,
                ));
            }
        }
        taken.extend(take_largest(
            of_cases,
            most,
            ceilings.tests_bytes,
            !is_exact,
        ));
    }

    let taken_bytes: usize = taken.iter().map(|(_, bytes)| bytes.len()).sum();
    tests.size = tests.size.saturating_sub(taken_bytes);
    taken.sort_by_key(|(hash, _)| *hash);
    taken.dedup_by_key(|(hash, _)| *hash);
    taken
}

/// Takes the largest contents until each of the others has at most `most` bytes, and all have at most
/// `room`. With `is_text`, they get the line ends that they would get within a job.
fn take_largest(
    mut contents: Vec<&mut Data>,
    most: usize,
    room: usize,
    is_text: bool,
) -> Vec<(FileHash, Bytes)> {
    let size = |data: &Data| data.inline().map_or(0, <[u8]>::len);
    contents.sort_by_key(|data| Reverse(size(data)));
    let mut total: usize = contents.iter().map(|data| size(data)).sum();

    let mut taken = Vec::new();
    for data in contents {
        if size(data) <= most && total <= room {
            break;
        }
        total -= size(data);
        let mut own = std::mem::replace(data, Data::Text(String::new()));
        if is_text {
            own = own.with_unix_lines();
        }
        if let Content::Inline(bytes) = own.into_content() {
            let hash = FileHash::new(Sha256::digest(&bytes).into());
            *data = Data::Stored(hash);
            taken.push((hash, bytes));
        }
    }
    taken
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn job_without_cases_stays_whole() {
        let job = json!({ "problem": "sum", "tests": [] });
        assert_eq!(split(job.clone(), "python").unwrap(), [(1, job)]);
    }

    #[tokio::test]
    async fn row_outlasts_its_request_only_in_a_turn() {
        for (turns, holders) in [(0, 1), (1, 2)] {
            let row = Arc::new(());
            let held = Arc::clone(&row);
            let turns = Arc::new(Semaphore::new(turns));
            let request = in_turn(&turns, async move { Ok(held) });
            assert!(request.now_or_never().is_none());
            assert_eq!(Arc::strong_count(&row), holders);
        }
    }
}
