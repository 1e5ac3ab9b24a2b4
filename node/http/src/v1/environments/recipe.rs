//! Translation of a request into the recipe of a build.

use quorun_api::environment::{EnvironmentRequest, StepRequest};
use quorun_api::submission::LimitsRequest;
use quorun_sessions::environments::{Base, CopyFiles, Instruction, Recipe};
use quorun_sessions::session_limits;

use crate::error::ApiError;
use crate::request::draft;

/// Rejects fields that would have no effect.
pub(super) fn check(request: &EnvironmentRequest) -> Result<(), ApiError> {
    let EnvironmentRequest {
        image,
        environment,
        dockerfile,
        args,
        target,
        session,
        run,
        steps,
        files,
        context,
        start,
        ready,
        ready_timeout_s,
        network,
        limits,
        cache,
    } = request;
    let mut exclusive = vec![
        ("session", session.is_some()),
        ("image", image.is_some()),
        ("environment", environment.is_some()),
        ("dockerfile", dockerfile.is_some()),
    ];
    if session.is_some() {
        exclusive.extend([
            ("steps", steps.is_some()),
            ("files", files.is_some()),
            ("context", context.is_some()),
            ("start", start.is_some()),
            ("ready", ready.is_some()),
            ("ready_timeout_s", ready_timeout_s.is_some()),
            ("network", network.is_some()),
            ("limits", *limits != LimitsRequest::default()),
            ("cache", cache.is_some()),
        ]);
    }
    exclusive.retain(|(_, is_used)| *is_used);
    match exclusive[..] {
        [(one, _), (other, _), ..] => Err(ApiError::invalid(
            other,
            format!("`{one}` and `{other}` cannot be combined"),
        )),
        _ if run.is_some() && session.is_none() => {
            Err(ApiError::invalid("run", "`run` needs `session`"))
        }
        _ if args.is_some() && dockerfile.is_none() => {
            Err(ApiError::invalid("args", "`args` needs `dockerfile`"))
        }
        _ if target.is_some() && dockerfile.is_none() => {
            Err(ApiError::invalid("target", "`target` needs `dockerfile`"))
        }
        _ => Ok(()),
    }
}

pub(super) fn read(request: EnvironmentRequest) -> Result<Recipe, ApiError> {
    let mut recipe = match request.dockerfile {
        Some(text) => Recipe::of_dockerfile(
            &text,
            request.args.unwrap_or_default().0,
            request.target.as_deref(),
        )?,
        None => Recipe {
            base: request
                .image
                .map(Base::Image)
                .or(request.environment.map(Base::Environment))
                .unwrap_or_default(),
            ..Recipe::default()
        },
    };
    for (n, step) in request.steps.unwrap_or_default().0.into_iter().enumerate() {
        recipe.steps.push(instruction(step).ok_or_else(|| {
            let field = format!("steps[{n}]");
            ApiError::invalid(&field, format!("{field} should have one of `run` (with `user`), `copy` (with `to`, `user`, `mode`), `env`, `workdir` and `user`"))
        })?);
    }
    let context = request.context.map(|hash| {
        hash.parse()
            .map_err(|_| ApiError::no_such("context", &hash, "the SHA-256 of a stored file"))
    });
    Ok(Recipe {
        files: request
            .files
            .map(draft::files)
            .transpose()?
            .unwrap_or_default(),
        context: context.transpose()?,
        fresh_from: (request.cache == Some(false)).then_some(0),
        network: request.network.map(|hosts| hosts.0),
        limits: session_limits(&request.limits),
        start: request.start.map(|start| start.0),
        ready: request.ready,
        ready_timeout_s: request.ready_timeout_s,
        ..recipe
    })
}

fn instruction(step: StepRequest) -> Option<Instruction> {
    Some(
        match (step.run, step.copy, step.env, step.workdir, step.user) {
            (None, Some(source), None, None, owner) => Instruction::Copy(CopyFiles {
                source,
                to: step.to.unwrap_or_else(|| ".".to_owned()),
                owner,
                mode: step.mode,
                context: None,
            }),
            _ if step.to.is_some() || step.mode.is_some() => return None,
            (Some(command), None, None, None, user) => Instruction::Run { command, user },
            (None, None, Some(env), None, None) => Instruction::Env(env.0),
            (None, None, None, Some(directory), None) => Instruction::Workdir(directory),
            (None, None, None, None, Some(user)) => Instruction::User(user),
            _ => return None,
        },
    )
}
