//! Builds of templates. A client announces one, uploads its files, sends its steps, and polls its status.

use std::collections::BTreeSet;

use axum::Router;
use axum::body::Body;
use axum::extract::{OriginalUri, Path, RawQuery, State};
use axum::response::IntoResponse;
use axum::routing::{get, post};
use http::{HeaderMap, StatusCode};
use quorun_api::bounded::BoundedVec;
use quorun_api::environment::{LogKind, MAX_STEPS};
use quorun_engine::files::Files;
use quorun_engine::limits::LEAST;
use quorun_http::app::App;
use quorun_http::error::ApiError;
use quorun_http::render::json::Json;
use quorun_http::render::values;
use quorun_http::request::body;
use quorun_http::v1::files::{Uploads, receive};
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::environment::BuildState;
use quorun_model::FileHash;
use quorun_sessions::USER;
use quorun_sessions::environments::{Base, CopyFiles, Instruction, LogEntry, Recipe};
use serde::Deserialize;
use serde_json::{Value, json};
use url::form_urlencoded::parse;

use super::Answer;
use super::ignored::Ignored;
use super::state::MEMORY_KB;
use super::templates::{self, TEMPLATES};

/// Images of E2B for which the standard image stands in.
const IMAGES: [&str; 2] = ["e2bdev/base", "e2bdev/code-interpreter"];
/// Ready command that clients send for any Dockerfile with a `CMD`.
const FIXED_WAITS: [&str; 2] = ["sleep 20", "sleep 20.0"];
/// Scripts of the steps that E2B adds: on another image than its own, before a `USER`, and at the end.
const INSTALL_TOOLS: &str = include_str!("template/tools.sh");
const CREATE_USER: &str = include_str!("template/user.sh");
const OPEN_DIRECTORIES: &str = include_str!("template/directories.sh");

pub fn routes() -> Router<App> {
    Router::new()
        .route("/v3/templates", post(announce))
        .route("/templates/{id}/files/{hash}", get(upload_link).put(upload))
        .route("/v2/templates/{id}/builds/{build}", post(start))
        .route("/templates/{id}/builds/{build}/status", get(status))
}

#[derive(Deserialize)]
struct Announcement {
    name: Option<String>,
    /// The name, from older clients.
    alias: Option<String>,
    tags: Option<BTreeSet<String>>,
    #[serde(rename = "memoryMB")]
    memory_mb: Option<u64>,
    #[serde(rename = "cpuCount")]
    cpu_count: Option<u32>,
    #[serde(flatten)]
    ignored: Ignored,
}

async fn announce(client: SessionClient, headers: HeaderMap, body: Body) -> Answer {
    let mut new: Announcement = client.read(&headers, body).await?;
    let target = templates::target(
        &new.name.or(new.alias).unwrap_or_default(),
        new.tags.unwrap_or_default(),
    )?;
    let memory_kb = new.memory_mb.map(|mb| mb.saturating_mul(1024));
    // The SDKs send the usual size by themselves, so that is lowered to what a small cluster has.
    let most_kb = client.sessions.policy().sizes.max_memory_kb;
    if let Some(asked_kb) = memory_kb.filter(|asked| *asked > most_kb.max(MEMORY_KB)) {
        return Err(ApiError::over_limit("memoryMB", asked_kb >> 10, most_kb >> 10).into());
    }
    let millicpus = new.cpu_count.map(|count| count.saturating_mul(1000));
    new.ignored.add_key(&headers);
    let warning = new.ignored.warning("the template")?;
    let build = client
        .sessions
        .environments()
        .announce(
            &client.user.principal,
            &target,
            memory_kb,
            millicpus,
            warning,
        )
        .await?;
    let name = target.name;
    let answer = json!({ "templateID": name, "buildID": build.id, "public": false, "names": [name], "aliases": [name], "tags": target.tags });
    Ok((StatusCode::ACCEPTED, Json(answer)).into_response())
}

/// Returns the name of the stored file that a client knows by a hash of its own.
fn file_name(hash: &str) -> Result<String, ApiError> {
    let hash: FileHash = hash
        .parse()
        .map_err(|_| ApiError::no_such("filesHash", hash, "64 hexadecimal digits"))?;
    Ok(format!("e2b/{hash}"))
}

/// Returns the archive with such a hash, and extends its retention.
async fn uploaded(
    files: &Files,
    client: &SessionClient,
    hash: &str,
) -> Result<Option<FileHash>, ApiError> {
    let owner = client.user.principal.owner_name();
    let stored = files.named(owner, &file_name(hash)?).await?;
    if let Some(stored) = stored {
        files.get(Some(owner), stored).await?;
    }
    Ok(stored)
}

async fn upload_link(
    State(app): State<App>,
    client: SessionClient,
    Path((_, hash)): Path<(String, String)>,
    OriginalUri(uri): OriginalUri,
    headers: HeaderMap,
) -> Answer {
    let present = uploaded(&app.files, &client, &hash).await?.is_some();
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let scheme =
        header("x-forwarded-proto").unwrap_or(if app.options.access.certificate.is_some() {
            "https"
        } else {
            "http"
        });
    let host = header("x-forwarded-host")
        .or(header("host"))
        .or(uri.authority().map(http::uri::Authority::as_str))
        .unwrap_or_default();
    // Clients send no key with the upload, but the headers that they are given.
    let token = header("authorization")
        .map_or_else(|| json!({}), |token| json!({ "Authorization": token }));
    let answer = json!({ "present": present, "url": format!("{scheme}://{host}{}", uri.path()), "headers": token });
    Ok((StatusCode::CREATED, Json(answer)).into_response())
}

async fn upload(
    State(files): State<Files>,
    State(uploads): State<Uploads>,
    client: SessionClient,
    Path((_, hash)): Path<(String, String)>,
    headers: HeaderMap,
    mut body: Body,
) -> Answer {
    let (owner, name) = (client.user.principal.owner_name(), file_name(&hash)?);
    match receive(
        &uploads,
        client.user.client,
        owner,
        None,
        &headers,
        &mut body,
    )
    .await
    {
        Ok((hash, size)) => files.add_named(owner, hash, size, Some(name)).await?,
        Err(error) => return Err(body::reject(error, &headers, body).await.into()),
    };
    Ok(StatusCode::OK.into_response())
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Definition {
    from_image: Option<String>,
    from_template: Option<String>,
    from_image_registry: Option<Value>,
    force: Option<bool>,
    steps: BoundedVec<TemplateStep, MAX_STEPS>,
    start_cmd: Option<String>,
    ready_cmd: Option<String>,
    #[serde(flatten)]
    ignored: Ignored,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TemplateStep {
    r#type: String,
    args: Vec<String>,
    files_hash: Option<String>,
    force: Option<bool>,
    #[serde(flatten)]
    ignored: Ignored,
}

impl TemplateStep {
    fn instruction(&self, context: Option<FileHash>) -> Option<Instruction> {
        let optional = |n: usize| self.args.get(n).filter(|text| !text.is_empty()).cloned();
        Some(match (self.r#type.as_str(), &self.args[..]) {
            ("RUN", [command, ..]) => Instruction::Run {
                command: command.clone(),
                user: optional(1),
            },
            ("COPY", [source, to, ..]) => Instruction::Copy(CopyFiles {
                source: source.replace('$', "$$"),
                to: to.clone(),
                owner: optional(2),
                mode: optional(3),
                context: Some(context?),
            }),
            ("ENV", pairs) if pairs.len().is_multiple_of(2) => Instruction::Env(
                pairs
                    .chunks(2)
                    .map(|pair| (pair[0].clone(), pair[1].clone()))
                    .collect(),
            ),
            ("WORKDIR", [directory]) => Instruction::Workdir(directory.clone()),
            ("USER", [user, ..]) => Instruction::User(user.clone()),
            _ => return None,
        })
    }
}

async fn start(
    State(files): State<Files>,
    client: SessionClient,
    Path((name, id)): Path<(String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let definition: Definition = client.read(&headers, body).await?;
    let environments = client.sessions.environments();
    let (place, build) = environments
        .find_build(&client.user.principal, &name, &id)
        .await?;
    // Otherwise the client repeats its request.
    if let BuildState::Waiting {
        memory_kb,
        millicpus,
    } = build.state
    {
        let sizes = client.sessions.policy().sizes;
        let mut recipe = recipe(&files, &client, definition).await?;
        let announced = environments.log(&build).await?;
        let announced = announced.into_iter().map(|warning| warning.text);
        recipe.warnings.splice(..0, announced);
        recipe.limits.memory_kb =
            memory_kb.map(|asked| asked.clamp(LEAST.memory_kb, sizes.max_memory_kb));
        if let Some(allowed) = recipe
            .limits
            .memory_kb
            .filter(|allowed| Some(*allowed) != memory_kb)
        {
            recipe.warnings.push(format!(
                "the template gets {} MiB of memory, the nearest that this cluster allows",
                allowed >> 10
            ));
        }
        recipe.limits.millicpus = millicpus.map(|asked| asked.clamp(1000, 1000 * sizes.max_cpus));
        if recipe.limits.millicpus != millicpus {
            recipe.warnings.push(format!(
                "the template gets {} processors, the nearest that this cluster allows",
                recipe.limits.processors()
            ));
        }
        environments.start(&client.user, place, recipe).await?;
    }
    Ok(StatusCode::ACCEPTED.into_response())
}

async fn recipe(
    files: &Files,
    client: &SessionClient,
    mut definition: Definition,
) -> Result<Recipe, ApiError> {
    let image = definition
        .from_image
        .filter(|image| !IMAGES.contains(&image.trim_end_matches(":latest")));
    let template = definition
        .from_template
        .filter(|name| !TEMPLATES.contains(&name.as_str()));
    let mut recipe = Recipe {
        base: template
            .map(Base::Environment)
            .or(image.map(Base::Image))
            .unwrap_or_default(),
        fresh_from: definition
            .steps
            .0
            .iter()
            .position(|step| [definition.force, step.force].contains(&Some(true))),
        start: definition.start_cmd.map(|command| vec![command]),
        ready: definition.ready_cmd.filter(|command| !command.is_empty()),
        ..Recipe::default()
    };
    if let Some(wait) = recipe
        .ready
        .take_if(|command| FIXED_WAITS.contains(&command.as_str()))
    {
        recipe.warnings.push(format!(
            "the ready command `{wait}` is left out, because it would delay each sandbox"
        ));
    }
    for step in &mut definition.steps.0 {
        definition.ignored.append(&mut step.ignored);
    }
    recipe
        .warnings
        .extend(definition.ignored.warning("the build")?);
    if definition.from_image_registry.is_some() {
        recipe.warnings.push(
            "the credentials for the registry are not used; the operator provides private images"
                .to_owned(),
        );
    }
    if matches!(recipe.base, Base::Image(_)) {
        recipe
            .steps
            .push(added("install git, curl and iproute2", INSTALL_TOOLS, ""));
    }
    for (n, step) in definition.steps.0.iter().enumerate() {
        let context = match &step.files_hash {
            Some(hash) => uploaded(files, client, hash).await?,
            None => None,
        };
        let instruction = step.instruction(context).ok_or_else(|| {
            ApiError::invalid("steps", format!("steps[{n}] should be RUN, ENV, WORKDIR or USER with its arguments, or COPY of uploaded files"))
        })?;
        if let Instruction::User(user) = &instruction
            && !["root", USER].contains(&user.as_str())
        {
            recipe
                .steps
                .push(added("create the user if it is missing", CREATE_USER, user));
        }
        recipe.steps.push(instruction);
    }
    recipe.steps.push(added(
        "open /home/user, /usr/local and /code to the user",
        OPEN_DIRECTORIES,
        "",
    ));
    Ok(recipe)
}

fn added(title: &str, script: &'static str, argument: &str) -> Instruction {
    Instruction::AsRoot {
        title: title.to_owned(),
        script,
        argument: argument.to_owned(),
    }
}

fn render_entry(entry: &LogEntry) -> Value {
    let level = if entry.kind == LogKind::Warning {
        "warn"
    } else {
        "info"
    };
    let prefix = if entry.kind == LogKind::Cached {
        "CACHED "
    } else {
        ""
    };
    json!({ "timestamp": values::time(entry.time_ms), "level": level, "message": format!("{prefix}{}", entry.text), "step": step_name(entry.step) })
}

fn step_name(step: Option<u32>) -> String {
    step.map_or_else(|| "base".to_owned(), |number| number.to_string())
}

async fn status(
    client: SessionClient,
    Path((name, id)): Path<(String, String)>,
    RawQuery(query): RawQuery,
) -> Answer {
    let query = query.unwrap_or_default();
    let offset = parse(query.as_bytes()).find(|(name, _)| name == "logsOffset");
    let offset = offset.map_or(Ok(0), |(name, value)| {
        value
            .parse()
            .map_err(|_| ApiError::no_such(&name, &value, "a number"))
    })?;
    let environments = client.sessions.environments();
    let (_, build) = environments
        .find_build(&client.user.principal, &name, &id)
        .await?;
    let entries = Vec::from_iter(
        environments
            .log(&build)
            .await?
            .iter()
            .skip(offset)
            .map(render_entry),
    );
    let mut answer =
        json!({ "templateID": name, "buildID": id, "logs": [], "logEntries": entries });
    let status = match build.state {
        BuildState::Waiting { .. } => "waiting",
        BuildState::Building { .. } => "building",
        BuildState::Ready(_) => "ready",
        BuildState::Failed { step, reason } => {
            answer["reason"] = json!({ "message": reason, "step": step_name(step) });
            "error"
        }
    };
    answer["status"] = status.into();
    Ok(Json(answer).into_response())
}
