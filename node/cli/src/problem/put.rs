//! `quorun problem put`: creates a problem, or gives it new tests.

use std::process::ExitCode;

use quorun_client::target::Target;

use super::earlier::Earlier;
use super::fields::FieldArgs;
use super::labels::LabelArgs;
use super::stale::Extent;

/// A problem that consists of tests.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Name of the problem
    #[arg(requires = "test_files")]
    name: String,
    #[command(flatten)]
    fields: FieldArgs,
    /// Keep nothing of a problem with this name but its labels. Hidden tests stay hidden
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    labels: LabelArgs,
    #[command(flatten)]
    target: Target,
}

pub async fn put(args: &PutArgs) -> anyhow::Result<ExitCode> {
    let path = super::path(&args.name)?;
    let earlier = Earlier::find(&args.target.client()?, path, args.replace).await?;
    let mut request = args.fields.read(&earlier, Extent::Tests)?;
    args.labels.apply(&mut request, earlier.problem.as_ref());

    let destination = earlier.destination();
    args.fields
        .store(&destination, &request, &args.target)
        .await?;
    earlier.report_dropped(&request);
    earlier.report_kept(&request);
    Ok(ExitCode::SUCCESS)
}
