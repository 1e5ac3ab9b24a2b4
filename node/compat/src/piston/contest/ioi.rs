//! Tasks of the IOI in the form of CMS: settings, graders and perhaps a manager in `graders`, and
//! perhaps a checker in `checker`.

use std::num::{NonZeroU8, NonZeroU64};

use quorun_engine::submission::{Data, Draft, DraftFile, DraftJudge};
use quorun_model::Commands;
use serde::Deserialize;

use super::{Problem, comparison, take, take_test};
use crate::dialects::words;

const CONFIG: &str = "graders/grader_config.json";
const CHECKER: &str = "checker/checker.cpp";
const MANAGER: &str = "graders/manager.cpp";

#[derive(Default, Deserialize, PartialEq)]
enum Kind {
    #[default]
    Batch,
    Communication,
}

#[derive(Default, Deserialize)]
struct Config {
    task_type: Kind,
    /// In seconds.
    time_limit: Option<f64>,
    /// In bytes, for each process.
    memory_limit: Option<NonZeroU64>,
    #[serde(rename = "task_type_parameters_Communication_num_processes")]
    copies: Option<NonZeroU8>,
    #[serde(rename = "task_type_parameters_Communication_user_io")]
    io: Option<String>,
    #[serde(rename = "task_type_parameters_Communication_manager_args")]
    manager_args: Option<String>,
}

/// Removes the files that the solution does not need from a draft, and sets its commands.
pub fn problem(draft: &mut Draft) -> Result<Problem, String> {
    let config: Config = match take(draft, CONFIG) {
        Some(text) => serde_json::from_slice(&text).map_err(|why| format!("{CONFIG}: {why}"))?,
        None => Config::default(),
    };
    if config.time_limit.is_some_and(|seconds| seconds <= 0.0) {
        return Err(format!("{CONFIG}: time_limit must be a positive number"));
    }
    let test = take_test(draft, Data::Spill);
    let mut checker = take_checker(draft);
    let has = |name: &str| draft.files.iter().any(|file| file.name == name);
    let graders = ["graders/grader.cpp", "graders/stub.cpp"].into_iter();
    let mut compile = words("g++ -DEVAL -O2 -std=gnu++17 -s -o main {source}");
    compile.extend(graders.filter(|name| has(name)).map(str::to_owned));
    let mut memory_kb = config.memory_limit.map(|bytes| bytes.get() >> 10);
    let mut run = words("./main");
    if config.task_type == Kind::Batch {
        checker.get_or_insert_with(|| comparison("lines", None));
    } else if has(MANAGER) {
        let both = format!(r#""$@" && exec g++ -O2 -std=gnu++17 -s -o graders/manager {MANAGER}"#);
        compile.splice(..0, ["sh", "-c", &both, "sh"].map(str::to_owned));
        let copies = config.copies.map_or(1, |copies| u64::from(copies.get()));
        let script = ["bash", "-c", include_str!("communicate.sh"), "bash"];
        run = script.map(str::to_owned).into();
        run.push(copies.to_string());
        run.push(config.io.unwrap_or_else(|| "std_io".to_owned()));
        run.push(memory_kb.map_or_else(|| "unlimited".to_owned(), |kb| kb.to_string()));
        run.extend(words(&config.manager_args.unwrap_or_default()));
        memory_kb = memory_kb.map(|kb| kb * (copies + 1));
    } else {
        return Err(format!("a communication task needs {MANAGER}"));
    }
    let compile = Some(compile);
    draft.commands = Some(Commands { compile, run });
    Ok(Problem {
        seconds: config.time_limit,
        #[expect(clippy::cast_precision_loss)]
        memory_kb: memory_kb.map(|kb| kb as f64),
        test,
        checker,
    })
}

/// Removes the checker from a draft, and returns it with copies of all headers.
fn take_checker(draft: &mut Draft) -> Option<DraftJudge> {
    let mut files = vec![
        DraftFile::spill(CHECKER, take(draft, CHECKER)?),
        DraftFile::spill("checker/quorun_cms.cpp", include_str!("cms.cpp")),
    ];
    let is_header = |file: &&DraftFile| matches!(file.name.rsplit('.').next(), Some("h" | "hpp"));
    files.extend(draft.files.iter().filter(is_header).cloned());
    Some(DraftJudge {
        language: Some("cpp".to_owned()),
        files: Some(files),
        ..DraftJudge::default()
    })
}
