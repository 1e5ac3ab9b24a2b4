//! `quorun problem results`: the scores of a class.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use http::Method;
use quorun_api::problems::{OwnerResults, Results};
use quorun_client::error::usage;
use quorun_client::parse;
use quorun_client::target::Target;
use serde_json::Value;

use crate::pages::escaped;
use crate::table::table;
use crate::text_files::TextArgs;

/// Selection of results.
#[derive(Debug, clap::Args)]
pub struct ResultsArgs {
    /// Names of the problems [default: all]
    #[arg(value_name = "NAME")]
    problems: Vec<String>,
    /// Count only submissions before this deadline, such as 2027-01-31T23:59:00+01:00. The time
    /// zone is required
    #[arg(long, value_name = "TIME")]
    before: Option<String>,
    /// Filter by end user
    #[arg(long, value_name = "NAME")]
    end_user: Option<String>,
    /// Class roster, as printed by `quorun token import`. Everyone in it gets a row, which includes
    /// the roster's columns
    #[arg(long, value_name = "FILE", conflicts_with = "json")]
    list: Option<PathBuf>,
    /// Print CSV for a spreadsheet, with the times of the submissions
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    text: TextArgs,
    #[command(flatten)]
    target: Target,
}

pub async fn results(args: &ResultsArgs) -> anyhow::Result<ExitCode> {
    let problems = args
        .problems
        .iter()
        .map(|name| format!("problem={}", escaped(name)));
    let end_user = args
        .end_user
        .iter()
        .map(|name| format!("end_user={}", escaped(name)));
    let query = Vec::from_iter(
        problems.chain(end_user).chain(
            args.before
                .iter()
                .map(|time| format!("submitted_before={}", escaped(time))),
        ),
    );
    let body: Value = args
        .target
        .client()?
        .ask(
            Method::GET,
            &format!("/v1/results?{}", query.join("&")),
            None,
        )
        .await?;
    let results: Results = parse(&body)?;
    let rows = match &args.list {
        Some(path) => args
            .text
            .read(path)
            .and_then(|list| with_list(results, &list, args.csv))
            .map_err(|error| usage(&error.context("--list")))?,
        None => results.rows(args.csv),
    };
    match args.csv {
        true => print!("{}", quorun_text::sheet::csv(&rows)),
        false if args.target.json => println!("{body:#}"),
        false => print!("{}", table(&rows)),
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the rows of the results for everybody in a list, and then for the other owners. They have the
/// list's columns, except for the tokens.
fn with_list(
    mut results: Results,
    list: &str,
    with_times: bool,
) -> anyhow::Result<Vec<Vec<String>>> {
    let list = quorun_text::sheet::rows(list)?;
    let (head, people) = list.split_first().context("the list is empty")?;
    let owners = head
        .iter()
        .rposition(|name| name.trim().eq_ignore_ascii_case("owner"));
    let owners =
        owners.context("it has no column owner; give the file that `token import` has printed")?;
    let cell = |row: &[String], at: usize| row.get(at).map_or("", |own| own.trim()).to_owned();
    let is_secret = |at: usize| {
        people
            .iter()
            .any(|row| cell(row, at).starts_with("quorun_"))
    };
    let shown = Vec::from_iter((0..head.len()).filter(|at| *at != owners && !is_secret(*at)));
    let submitted = std::mem::take(&mut results.owners);
    let mut about = vec![&head[..]];
    for person in people {
        let owner = cell(person, owners);
        let own = submitted
            .iter()
            .find(|row| row.owner == owner && row.end_user.is_none())
            .cloned();
        results.owners.push(own.unwrap_or(OwnerResults {
            end_user: None,
            owner,
            problems: BTreeMap::new(),
        }));
        about.push(person);
    }
    let is_listed = |row: &OwnerResults| {
        row.end_user.is_none()
            && people
                .iter()
                .any(|person| cell(person, owners) == row.owner)
    };
    results
        .owners
        .extend(submitted.into_iter().filter(|row| !is_listed(row)));
    let mut rows = results.rows(with_times);
    for (number, row) in rows.iter_mut().enumerate() {
        let person = about.get(number).copied().unwrap_or_default();
        row.splice(1..1, shown.iter().map(|at| cell(person, *at)));
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn everybody_gets_a_row_without_the_token() {
        let row = |owner: &str, verdict: &str| {
            let best = json!({ "id": uuid::Uuid::nil(), "score": 0.1, "verdict": verdict });
            let best = json!({ "best": best, "submissions": 1, "submitted_at": "T" });
            json!({ "owner": owner, "problems": { "a": best, "b": best } })
        };
        let owners = [row("bo", "wrong_answer"), row("guest", "internal_error")];
        let results: Results = parse(&json!({ "owners": owners, "problems": ["a", "b"] })).unwrap();
        let list = "Name;owner;token\nAl;al;quorun_1\nBo;bo;quorun_2";
        let rows = with_list(results.clone(), list, true).unwrap();
        assert_eq!(
            Vec::from_iter(rows.iter().map(|row| row.join(","))),
            [
                "owner,Name,a,b,total,a submitted at,b submitted at",
                "al,Al,,,0,,",
                "bo,Bo,0.1,0.1,0.2,T,T",
                "guest,,not judged,not judged,not judged,T,T"
            ]
        );
        assert!(with_list(results, "Name\nAl", true).is_err());
    }
}
