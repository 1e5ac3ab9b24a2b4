//! `quorun problem edit`: changes the parts of a problem that the options name.

use std::process::ExitCode;

use anyhow::{anyhow, ensure};
use http::Method;
use quorun_api::problems::Problem;
use quorun_client::error::usage;
use quorun_client::target::Target;
use serde_json::{Value, json};

use super::fields::FieldArgs;
use crate::run::trial::Destination;

/// Fields that each take the place of some others.
const REPLACES: [(&str, &[&str]); 7] = [
    ("statement", &["statement_format", "pictures"]),
    ("tests", &["unit_tests"]),
    ("unit_tests", &["tests"]),
    ("signature", &["function"]),
    ("function", &["signature"]),
    ("checker", &["interactor"]),
    ("interactor", &["checker"]),
];
/// Objects that a file of tests has whole, although a patch would merge them.
const WHOLE: [&str; 3] = ["signature", "checker", "interactor"];

/// Changes to a problem.
#[derive(Debug, clap::Args)]
pub struct EditArgs {
    /// Name of the problem
    name: String,
    #[command(flatten)]
    fields: FieldArgs,
    /// Add a label, such as published; repeatable
    #[arg(long, value_name = "LABEL")]
    label: Vec<String>,
    /// Remove a label; repeatable
    #[arg(long, value_name = "LABEL")]
    remove_label: Vec<String>,
    /// Remove a field of the API, such as feedback or limits.cpu_ms; repeatable
    #[arg(long, value_name = "FIELD")]
    remove: Vec<String>,
    #[command(flatten)]
    target: Target,
}

pub async fn edit(args: &EditArgs) -> anyhow::Result<ExitCode> {
    let path = super::path(&args.name)?;
    let client = args.target.client()?;
    let query = format!("{path}?include=content");
    let stored: Problem = client.ask(Method::GET, &query, None).await?;
    let content = stored.content.unwrap_or_default();
    let mut patch = args.fields.read(&content)?;

    for (field, others) in REPLACES {
        if !patch[field].is_null() {
            for other in others {
                // This adds null, unless the patch has the field.
                patch[other] = patch[other].take();
            }
        }
    }
    for field in &args.remove {
        remove(&mut patch, &content, field).map_err(|error| usage(&error))?;
    }

    // What follows depends on the stored problem, so it must not change meanwhile.
    let independent = patch.clone();
    for field in WHOLE {
        if let Some(Value::Object(members)) = patch.get_mut(field) {
            for stale in content[field].as_object().into_iter().flatten() {
                members.entry(stale.0).or_insert(Value::Null);
            }
        }
    }
    if !args.label.is_empty() || !args.remove_label.is_empty() {
        patch["labels"] = json!(labels(stored.labels, args).map_err(|error| usage(&error))?);
    }
    let if_match = stored.etag.as_deref().filter(|_| patch != independent);

    let destination = Destination::Patch {
        path: &path,
        if_match,
        stored: &content,
    };
    args.fields.store(destination, &patch, &args.target).await
}

/// Adds the removal of a field, or of a member such as `limits.cpu_ms`, to a patch.
fn remove(patch: &mut Value, content: &Value, field: &str) -> anyhow::Result<()> {
    let (top, member) = match field.split_once('.') {
        Some((top, member)) => (top, Some(member)),
        None => (field, None),
    };
    let find = |value: &Value| match member {
        Some(member) => !value[top][member].is_null(),
        None => !value[top].is_null(),
    };
    ensure!(
        find(content),
        "--remove {field}: the problem has no such field"
    );
    ensure!(
        !find(patch) && (patch[top].is_null() || patch[top].is_object()),
        "--remove {field}: another option sets it"
    );
    match member {
        Some(member) => patch[top][member] = Value::Null,
        None => patch[top] = Value::Null,
    }
    Ok(())
}

fn labels(mut labels: Vec<String>, args: &EditArgs) -> anyhow::Result<Vec<String>> {
    for label in &args.remove_label {
        let place = labels.iter().position(|own| own == label);
        let missing = || anyhow!("--remove-label {label}: the problem has no such label");
        labels.remove(place.ok_or_else(missing)?);
    }
    labels.extend_from_slice(&args.label);
    labels.sort();
    labels.dedup();
    Ok(labels)
}
