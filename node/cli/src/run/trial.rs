//! The trial of tests with a model solution and an empty submission, which the cluster makes when it
//! stores a problem.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use http::Method;
use quorun_api::job::Job;
use quorun_api::language::LanguageList;
use quorun_api::problems::{Problem, Trial};
use quorun_client::Client;
use quorun_client::error::usage;
use quorun_text::report::is_test_file;
use serde_json::{Value, json};

use super::job;
use crate::printable;
use crate::table::{cell, score, table};

/// Adds the solution at these paths to a problem, if there are any.
pub async fn add_solution(
    client: &Client,
    problem: &mut Value,
    paths: &[PathBuf],
    entrypoint: Option<&Path>,
) -> anyhow::Result<()> {
    if paths.is_empty() {
        return Ok(());
    }
    let list: LanguageList = client.ask(Method::GET, job::LANGUAGES, None).await?;
    let language_of = |name: &str| {
        job::find(&list.languages, None, Path::new(name))
            .ok()
            .flatten()
    };
    let mut files = job::beside(paths)?;
    if let ([path], [(name, _)]) = (paths, &mut files[..])
        && let Some(place) = job::place_in_project(path, problem)
    {
        *name = place;
    }
    // The first file is the one that is run.
    files.sort_by_cached_key(|(name, _)| {
        let path = Path::new(name);
        let is_main = path
            .file_stem()
            .is_some_and(|stem| stem.eq_ignore_ascii_case("main"));
        let is_given = entrypoint.is_some_and(|own| path.ends_with(own));
        (
            !is_given,
            language_of(name).is_none(),
            is_test_file(name),
            !is_main,
        )
    });
    let own = files.first().and_then(|(name, _)| language_of(name));
    let language = match problem["languages"].as_array().map(Vec::as_slice) {
        Some([only]) => only.clone(),
        _ => json!(
            own.ok_or_else(|| usage(&anyhow!(
                "no file of the solution has the extension of a language; say it with --lang"
            )))?
            .name
        ),
    };
    let files = files.iter().map(|(name, content)| {
        job::file(
            name,
            content,
            quorun_text::decode(content, None).ok().as_deref(),
        )
    });
    problem["solution"] = json!({ "language": language, "files": Value::from_iter(files) });
    Ok(())
}

/// Lets the cluster try a problem, shows the result, and removes the problem.
pub async fn without_storing(client: &Client, problem: &Value) -> anyhow::Result<()> {
    let path = format!("/v1/problems/temporary-{}", uuid::Uuid::now_v7());
    let stored: Problem = client.ask(Method::PUT, &path, Some(problem)).await?;
    if !client
        .send(Method::DELETE, &path, None)
        .await?
        .status()
        .is_success()
    {
        eprintln!("quorun: the problem {} could not be removed", stored.name);
    }
    show(client, stored.trial).await
}

/// Prints the tests that a trial has found, and what an empty submission gets.
pub async fn show(client: &Client, trial: Option<Trial>) -> anyhow::Result<()> {
    let Some(trial) = trial else {
        return Ok(());
    };
    let read = async |id: &str| {
        client
            .ask::<Job>(Method::GET, &format!("/v1/jobs/{id}?include=tests"), None)
            .await
    };
    let empty = read(&trial.empty).await?;
    match &trial.solution {
        Some(id) => eprint!("{}", tests(&read(id).await?)),
        None => {
            let skipped = empty
                .tests
                .iter()
                .flatten()
                .filter(|test| test.name.is_some() && test.verdict.is_none());
            for name in skipped.flat_map(|test| &test.name) {
                eprintln!("quorun: the test files skip {}", printable::line(name));
            }
            eprintln!("quorun: without --solution, nothing shows that a right submission passes");
        }
    }
    eprintln!(
        "quorun: an empty submission gets the score {}",
        score(empty.score)
    );
    Ok(())
}

/// Lists the tests that a solution has passed, with their points, and those that are skipped.
fn tests(job: &Job) -> String {
    let mut rows = vec![["test", "solution", "points"].map(str::to_owned).to_vec()];
    for (number, test) in (1_u32..).zip(job.tests.iter().flatten()) {
        // The message of a hidden unit test is its name.
        let name = test.name.clone().or_else(|| test.message.clone().flatten());
        rows.push(vec![
            name.unwrap_or_else(|| number.to_string()),
            test.verdict
                .map_or_else(|| "skipped".to_owned(), |verdict| verdict.to_string()),
            cell(test.points),
        ]);
    }
    table(&rows)
}
