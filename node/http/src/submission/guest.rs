//! A program of a session, a tool or another API on its way to the queue.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{ConnectInfo, FromRequestParts};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use http::HeaderMap;
use http::request::Parts;
use quorun_api::bounded::{BoundedMap, BoundedVec};
use quorun_api::submission::{
    CallbackRequest, CommandsRequest, FileRequest, FilesRequest, JobRequest, LimitsRequest,
    TestRequest,
};
use quorun_engine::admission::Client;
use quorun_engine::files;
use quorun_engine::jobs::{Accepted, Error, SubmissionPermit};
use quorun_engine::ledger::read;
use quorun_ledger::{
    CallbackFormat, Commands, Content, FileHash, IdempotencyKey, JobSpec, RULES_FILES,
};

use super::content;
use super::rules::JSON_SETTINGS;
use crate::access::Caller;
use crate::app::App;
use crate::error::{ApiError, ErrorType};
use crate::request::admission::{self, Admission};
use crate::request::body;
use crate::v1::languages;

/// Client of a request, for whom programs are run.
#[derive(Clone)]
pub struct Guest {
    pub app: App,
    pub client: Client,
    pub caller: Caller,
}

impl FromRequestParts<App> for Guest {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, ApiError> {
        let client = parts.extensions.get::<ConnectInfo<Client>>();
        let caller = parts.extensions.get::<Caller>();
        let (Some(ConnectInfo(client)), Some(caller)) = (client, caller) else {
            let text = "the client of the request is not known";
            return Err(ApiError::new(ErrorType::Internal, text));
        };
        Ok(Self {
            app: app.clone(),
            client: *client,
            caller: caller.clone(),
        })
    }
}

/// A program to run. The first of its files is the one that is run or compiled.
#[derive(Default)]
pub struct Program {
    /// Name of the language in Quorun.
    pub language: String,
    pub files: Vec<(String, Vec<u8>)>,
    /// Further files, as the client has sent them.
    pub added: Option<FilesRequest>,
    /// Files that were stored before, by name.
    pub stored: Vec<(String, FileHash)>,
    pub stdin: Vec<u8>,
    /// Expected output, which decides about the verdict.
    pub expected: Option<Vec<u8>>,
    /// Number of runs, if there are several.
    pub runs: usize,
    pub args: Vec<String>,
    pub compile_args: Vec<String>,
    pub commands: Option<Commands>,
    pub env: BTreeMap<String, String>,
    pub limits: LimitsRequest,
    pub outputs: Vec<String>,
    pub labels: Vec<String>,
    pub interactive: bool,
    pub retention_s: Option<u64>,
    /// The result has the order of the output.
    pub output_order: bool,
    /// Hosts that the program can reach.
    pub network: Vec<String>,
    /// URL of a callback in the format of Judge0.
    pub callback: Option<String>,
}

impl Guest {
    /// Admits a submission and reads its body, whatever content type it has.
    pub async fn read(
        &self,
        headers: &HeaderMap,
        body: Body,
        waits: bool,
    ) -> Result<(Admission, Bytes), ApiError> {
        let limit = self.app.options.ceilings.largest_json();
        let client = (self.client, &self.caller);
        let admitted = admission::admit(&self.app, client, headers, body, limit, waits);
        let (mut admission, body) = admitted.await?;
        let bytes = body::whole(headers, body, limit).await;
        let bytes = bytes.map_err(|problem| problem.set_by(JSON_SETTINGS))?;
        admission.place.set_body_size(bytes.len());
        Ok((admission, bytes))
    }

    /// Validates a program and turns it into a job.
    pub async fn job(&self, program: Program) -> Result<JobSpec, ApiError> {
        let wants_order = program.output_order;
        let request = self.request(program).await?;
        let mut spec = self.app.rules().check(request)?;
        // Older nodes would lose this field.
        spec.output_order = wants_order && {
            let counters = read(&self.app.consensus, |view| view.counters()).await;
            counters.map_err(Error::from)?.rules >= RULES_FILES
        };
        if let Some(callback) = &mut spec.callback {
            callback.format = CallbackFormat::Judge0;
        }
        content::find_stored(&self.app, &self.caller, (&mut spec, None)).await?;
        Ok(spec)
    }

    /// Submits a program.
    pub async fn submit(
        &self,
        place: SubmissionPermit,
        program: Program,
        key: Option<IdempotencyKey>,
    ) -> Result<Accepted, ApiError> {
        let spec = self.job(program).await?;
        match self.app.jobs.submit(place, spec, key).await {
            Ok(accepted) => Ok(accepted),
            Err(error) => Err(languages::rejection(&self.app, error).await),
        }
    }

    async fn request(&self, program: Program) -> Result<JobRequest, ApiError> {
        let most = &self.app.options.ceilings;
        // What is larger goes to the file store, and the log has its hash.
        let mut room = most.source_bytes / 2;
        // The client's files come first, so that errors have their numbers.
        let mut files = program.added.map(|added| added.0).unwrap_or_default();
        let added = files.len();
        for (name, content) in program.files {
            let fits = content.len() <= room;
            room -= if fits { content.len() } else { 0 };
            let (content, content_base64, sha256) = self.content(content, fits).await?;
            files.push(FileRequest {
                name,
                content,
                content_base64,
                sha256,
            });
        }
        files.extend(program.stored.into_iter().map(|(name, hash)| FileRequest {
            name,
            content: None,
            content_base64: None,
            sha256: Some(hash.to_string()),
        }));
        let is_judged = program.expected.is_some() || program.runs > 1;
        let fits = program.stdin.len() <= most.stdin_bytes / program.runs.max(1);
        let (stdin, stdin_base64, stdin_sha256) = self.content(program.stdin, fits).await?;
        let mut request = JobRequest {
            language: program.language,
            entrypoint: files.get(added).map(|file| file.name.clone()),
            files: Some(BoundedVec(files)),
            args: BoundedVec(program.args),
            compile_args: BoundedVec(program.compile_args),
            network: BoundedVec(program.network),
            commands: program.commands.map(|commands| CommandsRequest {
                compile: commands.compile.map(BoundedVec),
                run: BoundedVec(commands.run),
            }),
            limits: program.limits,
            outputs: BoundedVec(program.outputs),
            labels: BoundedVec(program.labels),
            interactive: program.interactive,
            retention_s: program.retention_s,
            callback: program.callback.map(|url| CallbackRequest {
                url,
                headers: BoundedMap(BTreeMap::new()),
                secret: None,
            }),
            ..JobRequest::default()
        };
        request.env.0 = program.env;
        if !is_judged {
            (request.stdin, request.stdin_base64) = (stdin, stdin_base64);
            request.stdin_sha256 = stdin_sha256;
            return Ok(request);
        }
        let expected = match program.expected {
            None => (None, None, None),
            Some(expected) => {
                let fits = expected.len() <= most.stdin_bytes / program.runs.max(1);
                self.content(expected, fits).await?
            }
        };
        let test = || TestRequest {
            stdin: stdin.clone(),
            stdin_base64: stdin_base64.clone(),
            stdin_sha256: stdin_sha256.clone(),
            expected: expected.0.clone(),
            expected_base64: expected.1.clone(),
            expected_sha256: expected.2.clone(),
            ..TestRequest::default()
        };
        request.tests = Some(BoundedVec(
            (0..program.runs.max(1)).map(|_| test()).collect(),
        ));
        request.stop_on_failure = program.runs > 1;
        Ok(request)
    }

    /// Represents content as text, in base64 if it is not UTF-8, or stores it and returns its hash.
    async fn content(
        &self,
        content: Vec<u8>,
        fits: bool,
    ) -> Result<content::ShownContent, ApiError> {
        if !fits {
            let hash = self.store(content.into(), None).await?;
            return Ok((None, None, Some(hash.to_string())));
        }
        Ok(match String::from_utf8(content) {
            Ok(text) => (Some(text), None, None),
            Err(error) => (None, Some(BASE64.encode(error.as_bytes())), None),
        })
    }

    /// Stores a file of the caller.
    pub async fn store(&self, content: Bytes, name: Option<String>) -> Result<FileHash, ApiError> {
        let owner = self.owner();
        let size = content.len() as u64;
        let (mut upload, quota) = self.app.files.upload(&owner, None).await?;
        quota.check(size)?;
        let written = upload.write(content).await;
        written.map_err(files::Error::from)?;
        let received = upload.finish(None).await.map_err(files::Error::from)?;
        self.app.files.add_named(&owner, received, name).await?;
        Ok(received.0)
    }

    /// Returns the name of the owner of the caller's files, which is empty without tokens.
    pub fn owner(&self) -> String {
        let owner = self.caller.owner();
        owner.map(|owner| owner.name).unwrap_or_default()
    }
}

/// Reads content that a job has or refers to.
pub async fn read_content(app: &App, content: &Content) -> Result<Bytes, ApiError> {
    let stored = match content {
        Content::Inline(bytes) => return Ok(bytes.clone()),
        Content::Stored(stored) => stored,
    };
    let mut opened = app.files.open(stored.hash).await?;
    let mut bytes = Vec::new();
    while (bytes.len() as u64) < stored.size {
        let piece = opened.read(bytes.len() as u64).await?;
        if piece.is_empty() {
            break;
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes.into())
}
