//! The `quorun usage` and `quorun end-user` commands.

use std::process::ExitCode;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::end_user::RemovedEndUser;
use quorun_api::usage::{Usage, UsageList};
use quorun_client::target::Target;
use serde_json::json;

use super::jobs::encoded;
use super::pages::escaped;
use super::table::table;

/// Show jobs, CPU time and session time by owner, end user and day.
#[derive(Args, Debug)]
pub struct UsageArgs {
    /// First day, in UTC
    #[arg(long, value_name = "YYYY-MM-DD")]
    from: Option<String>,
    /// Last day, in UTC
    #[arg(long, value_name = "YYYY-MM-DD")]
    to: Option<String>,
    /// Filter by owner
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// Filter by end user
    #[arg(long, value_name = "NAME")]
    end_user: Option<String>,
    /// Columns to group by (comma-separated)
    #[arg(long, value_name = "COLUMN", value_delimiter = ',', value_parser = ["owner", "end_user", "day"], default_value = "owner,end_user,day")]
    group_by: Vec<String>,
    /// Print CSV for a spreadsheet
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    target: Target,
}

/// Prints the usage.
pub fn usage(args: UsageArgs) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let client = args.target.client()?;
        let mut all = UsageList::default();
        loop {
            let query = encoded(&[
                ("from", args.from.as_ref()),
                ("to", args.to.as_ref()),
                ("owner", args.owner.as_ref()),
                ("end_user", args.end_user.as_ref()),
                ("group_by", Some(&args.group_by.join(","))),
                ("cursor", all.next_cursor.as_ref()),
            ]);
            let path = format!("/v1/usage?{query}");
            let page: UsageList = client.ask(Method::GET, &path, None).await?;
            all.usage.extend(page.usage);
            all.next_cursor = page.next_cursor;
            if all.next_cursor.is_none() {
                break;
            }
        }
        if args.target.json {
            println!("{:#}", json!(all));
            return Ok(ExitCode::SUCCESS);
        }

        let mut rows = vec![Usage::HEAD.map(str::to_owned).to_vec()];
        rows.extend(all.usage.iter().map(Usage::cells));
        if args.csv {
            print!("{}", quorun_text::sheet::csv(&rows));
        } else {
            print!("{}", table(&rows));
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Remove the data of your application's users.
#[derive(Debug, Subcommand)]
pub enum EndUserCommand {
    /// Remove the jobs, sessions and grades of an end user; its usage is kept
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the end user
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// Owner (tenant) of the end user; admins only [default: the token's owner]
        #[arg(long, value_name = "NAME")]
        owner: Option<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
}

/// Removes the data of an end user, and prints the counts.
pub fn end_user(command: EndUserCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let EndUserCommand::Delete {
            name,
            owner,
            target,
        } = command;
        let query = encoded(&[("owner", owner.as_ref())]);
        let path = format!("/v1/end-users/{}?{query}", escaped(&name));
        let removed: RemovedEndUser = target.client()?.ask(Method::DELETE, &path, None).await?;
        if target.json {
            println!("{:#}", json!(removed));
        } else {
            let RemovedEndUser {
                grades,
                jobs,
                sessions,
            } = removed;
            println!("removed: jobs {jobs}, sessions {sessions}, grades {grades}");
        }
        Ok(ExitCode::SUCCESS)
    })
}
