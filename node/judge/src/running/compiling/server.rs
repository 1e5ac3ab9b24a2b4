//! A `javac` that keeps running: most of a compilation is the start of the JVM.
//!
//! It has a sandbox of its own, in which no code of a job ever runs: it gets only sources, and no
//! option that leads to other code than the image's. `sandbox/harness/Compiler.java` is its other
//! side, and describes the messages. A source for which it is slow or fails goes to a compiler of
//! its own, so limits apply as without it.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use quorun_languages::java_server::{self, Request};
use quorun_model::job::Compile;
use quorun_sandbox::attempt::cpu_meter;
use quorun_sandbox::attempt::files::JobFiles;
use quorun_sandbox::attempt::input::Input;
use quorun_sandbox::attempt::output_log::{LogChunk, OutputLog, OutputReader, Stream};
use quorun_sandbox::pool::Pool;
use quorun_warden::protocol::archive::Entry;
use quorun_warden::protocol::{self, Collect, File, Limits, Program, Run, Step};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::running::artefacts::Artefact;
use crate::running::request;
use crate::running::task::Task;

const MEMORY_KB: u64 = 512 << 10;

/// Maximum size of the sources of a job, in bytes.
const LARGEST: usize = 256 << 10;
/// Number of sources that can wait. Further ones get a compiler of their own.
const WAITING: usize = 4;
/// Time for one source, which may include the start.
const MAX_WAIT: Duration = Duration::from_secs(15);
/// Time without a source after which the compiler ends.
const IDLE: Duration = Duration::from_mins(10);
/// Age, and bytes of answers, after which the compiler is replaced.
const LIFETIME: Duration = Duration::from_hours(24);
const WORN_BYTES: u64 = 16 << 20;
/// Time for which an image has no such compiler after a failure.
const PAUSE: Duration = Duration::from_mins(1);

type Order = (Request, oneshot::Sender<Option<Artefact>>);

/// The running compilers, by the id of their image. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Servers {
    pool: Pool,
    running: Arc<Mutex<HashMap<String, mpsc::Sender<Order>>>>,
}

impl Servers {
    pub(crate) fn new(pool: Pool) -> Self {
        Self {
            pool,
            running: Arc::default(),
        }
    }

    /// Compiles the program of a task. Returns `None` if it needs a compiler of its own.
    pub(crate) async fn compile(
        &self,
        task: &Task,
        image_id: String,
        cancel: &CancellationToken,
    ) -> Option<Artefact> {
        let (sender, compiled) = oneshot::channel();
        let order = (request(task)?, sender);
        {
            let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
            running.retain(|_, orders| !orders.is_closed());
            let orders = running.entry(image_id.clone()).or_insert_with(|| {
                let (sender, orders) = mpsc::channel(WAITING);
                self.pool.spawn(run(
                    self.pool.clone(),
                    task.language.image.clone(),
                    image_id,
                    orders,
                ));
                sender
            });
            orders.try_send(order).ok()?;
        }
        let artefact = cancel
            .run_until_cancelled(timeout(MAX_WAIT, compiled))
            .await?
            .ok()?
            .ok()??;
        let (took, limits) = (&artefact.compile, task.language.compile_limits);
        cpu_meter::add(took.cpu_us);
        (took.cpu_us / 1000 < limits.cpu_ms && took.wall_us / 1000 < limits.wall_ms)
            .then_some(artefact)
    }
}

/// Returns the request for a task, if it may use a running compiler.
fn request(task: &Task) -> Option<Request> {
    let Task { language, spec, .. } = task;
    if spec.fresh_interpreter
        // Its `javac` would run beyond the limits and the end of the job.
        || task.is_in_environment()
        || spec.isolation_key.is_some()
        // Its archives have no modes.
        || spec.files.iter().any(|file| file.executable)
        || request::compile_memory_kb(task) < MEMORY_KB
    {
        return None;
    }
    java_server::request(language, spec).filter(|request| request.message.len() <= LARGEST)
}

/// Runs a compiler until it is idle or worn, fails, or the node ends.
async fn run(pool: Pool, image: String, image_id: String, mut orders: mpsc::Receiver<Order>) {
    let backend = pool.backend();
    let mut worked = None;
    if let Ok(mut sandbox) = backend.create(&backend.key(&image, MEMORY_KB), None).await {
        let (output, files, cancel) = (
            OutputLog::default(),
            JobFiles::default(),
            CancellationToken::new(),
        );
        let (requests, stdin) = mpsc::channel(1);
        let mut input = Input::piped(stdin);
        if sandbox.image_id == Some(image_id) {
            worked = tokio::select! {
                _ = sandbox.link.run(start(), &files, &output, &mut input, &cancel, LIFETIME) => None,
                worked = serve(&mut orders, &requests, &output) => worked,
                () = pool.closed() => Some(()),
            };
        }
        if worked.is_some() {
            orders.close();
        }
        backend.remove(sandbox).await;
    }
    if worked.is_none() && !pool.is_closed() {
        tracing::info!(
            image,
            "the running javac has failed; each job starts its own for a minute"
        );
        let refuse = async { while orders.recv().await.is_some() {} };
        tokio::select! {
            _ = timeout(PAUSE, refuse) => {}
            () = pool.closed() => {}
        }
    }
}

/// Passes orders to the compiler. Returns `None` if it does not answer properly.
async fn serve(
    orders: &mut mpsc::Receiver<Order>,
    requests: &mpsc::Sender<Bytes>,
    output: &OutputLog,
) -> Option<()> {
    let mut reader = output.read([0, u64::MAX], 0);
    while output.len(Stream::Stdout) < WORN_BYTES
        && let Ok(Some((request, result))) = timeout(IDLE, orders.recv()).await
    {
        if result.is_closed() {
            continue;
        }
        let began = Instant::now();
        requests.send(request.message.into()).await.ok()?;
        let answer = timeout(MAX_WAIT, answer(&mut reader)).await.ok()??;
        // The job may have been cancelled.
        let _ = result.send(artefact(answer, request.data, began.elapsed()));
    }
    Some(())
}

async fn answer(reader: &mut OutputReader) -> Option<Bytes> {
    let mut received = BytesMut::new();
    loop {
        let LogChunk::Output(chunk) = reader.next().await? else {
            return None;
        };
        received.extend_from_slice(&chunk.data);
        if let Some((length, rest)) = received.split_first_chunk()
            && rest.len() > u32::from_be_bytes(*length) as usize
        {
            return part(&mut received.freeze());
        }
    }
}

fn part(message: &mut Bytes) -> Option<Bytes> {
    let length = message.try_get_u32().ok()? as usize;
    (length <= message.len()).then(|| message.split_to(length))
}

/// Returns the compiler's report, and its files together with the `data` that it has not got.
fn artefact(mut answer: Bytes, data: Vec<(String, Bytes)>, took: Duration) -> Option<Artefact> {
    let compile = Compile {
        // Any other code means that the compiler itself has failed.
        exit_code: Some(
            answer
                .try_get_i32()
                .ok()
                .filter(|code| matches!(code, 0 | 1))?,
        ),
        cpu_us: answer.try_get_u64().ok()?,
        memory_kb: answer.try_get_u64().ok()?,
        stderr: part(&mut answer)?,
        stdout: Bytes::new(),
        wall_us: took.as_micros().try_into().ok()?,
        signal: None,
        truncated: false,
        cached: false,
    };

    let mut files = BTreeMap::new();
    while answer.has_remaining() {
        files.insert(part(&mut answer)?, part(&mut answer)?);
    }
    for (name, content) in data {
        // The file would have been in the way of a package.
        if files.contains_key(format!("{name}/").as_bytes()) {
            return None;
        }
        files.insert(name.into(), content);
    }

    let mut archive = Vec::new();
    for (path, content) in files {
        let entry = match path.strip_suffix(b"/") {
            Some(directory) => Entry::Directory {
                path: directory.to_vec(),
            },
            None => Entry::File {
                path: path.to_vec(),
                mode: 0o644,
                length: content.len() as u64,
            },
        };
        protocol::encode(&entry, &mut archive).ok()?;
        archive.extend_from_slice(&content);
    }
    Some(Artefact {
        compile,
        archive: archive.into(),
    })
}

fn start() -> Run {
    let lifetime_us = LIFETIME.as_secs() * 1_000_000;
    let limits = Limits {
        cpu_us: lifetime_us,
        wall_us: lifetime_us,
        memory_kb: MEMORY_KB,
        processes: 128,
        stdout_bytes: 2 * WORN_BYTES,
        stderr_bytes: 0,
        printed_bytes: 2 * WORN_BYTES,
        file_bytes: WORN_BYTES,
        open_files: 1024,
        stack_bytes: 8 << 20,
    };
    Run {
        program: Program::Files(vec![File {
            name: java_server::FILE.into(),
            content: java_server::SOURCE.into(),
            rest: 0,
            executable: false,
        }]),
        run: Some(Step {
            argv: java_server::COMMAND.map(str::to_owned).into(),
            env: Vec::new(),
            limits,
        }),
        close_stdin: false,
        compile: None,
        hold: None,
        data: Vec::new(),
        collect: Collect::default(),
        stdin: Vec::new(),
        stdin_rest: 0,
        terminal: None,
        template: None,
        is_series: false,
    }
}
