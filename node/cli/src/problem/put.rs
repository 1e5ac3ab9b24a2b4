//! `quorun problem put`: creates a problem, or replaces it whole.

use std::process::ExitCode;

use quorun_client::target::Target;
use serde_json::Value;

use super::fields::FieldArgs;
use super::labels::LabelArgs;
use crate::run::trial::Destination;

/// A problem that consists of tests.
#[derive(Debug, clap::Args)]
#[command(
    mut_arg("fill_expected", |option| option.requires("solution")),
    mut_arg("compile_arg", |option| option.requires("lang"))
)]
pub struct PutArgs {
    /// Name of the problem
    #[arg(requires = "test_files")]
    name: String,
    #[command(flatten)]
    fields: FieldArgs,
    #[command(flatten)]
    labels: LabelArgs,
    #[command(flatten)]
    target: Target,
}

pub async fn put(args: &PutArgs) -> anyhow::Result<ExitCode> {
    let mut problem = args.fields.read(&Value::Null)?;
    let path = super::path(&args.name)?;
    let replaced = super::find(&args.target.client()?, &path).await?;
    args.labels.apply(&mut problem, replaced.as_ref());

    let destination = Destination::Put(&path);
    args.fields.store(destination, &problem, &args.target).await
}
