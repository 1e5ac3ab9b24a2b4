//! `quorun problem edit`: changes the parts of a problem that the options name.

use std::process::ExitCode;

use anyhow::{anyhow, ensure};
use quorun_client::error::usage;
use quorun_client::target::Target;
use serde_json::{Value, json};

use super::earlier::Earlier;
use super::fields::FieldArgs;
use super::stale::Extent;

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
    let earlier = Earlier::read(&args.target.client()?, super::path(&args.name)?).await?;
    let fields = args.fields.read(&earlier, Extent::Fields)?;
    let mut patch = fields.clone();
    for field in &args.remove {
        remove(&mut patch, earlier.kept(), field).map_err(|error| usage(&error))?;
    }
    if !args.label.is_empty() || !args.remove_label.is_empty() {
        let current = earlier.problem.iter().flat_map(|own| own.labels.clone());
        patch["labels"] = json!(labels(current.collect(), args).map_err(|error| usage(&error))?);
    }

    // Only these are built from the stored problem. Other edits may arrive at the same time.
    let mut destination = earlier.destination();
    if ["tests", "unit_tests", "labels"]
        .iter()
        .all(|field| patch.get(field).is_none())
    {
        destination.precondition = None;
    }
    args.fields
        .store(&destination, &patch, &args.target)
        .await?;
    earlier.report_dropped(&fields);
    Ok(ExitCode::SUCCESS)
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
