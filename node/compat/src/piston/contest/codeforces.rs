//! Problems of Codeforces: settings in `grader_config`, and perhaps a `checker.py`.

use bytes::Bytes;
use quorun_engine::submission::{Data, Draft, DraftFile};
use quorun_model::Commands;

use super::{Problem, comparison, take, take_test};
use crate::dialects::words;

const CONFIG: &str = "grader_config";
const CHECKER: &str = "checker.py";
/// Runs a solution that reads and writes files in place of its standard streams.
const WITH_FILES: &str =
    r#"cat > input.txt && : > output.txt && "$@" > /dev/null && cat output.txt"#;

/// Removes the problem's files from a draft, and sets its commands. Runtimes for C++ are named after
/// their standard.
pub fn problem(runtime: &str, draft: &mut Draft) -> Result<Problem, String> {
    let config = take(draft, CONFIG).unwrap_or_default();
    let config = String::from_utf8_lossy(&config);
    let setting = |name: &str| {
        let mut lines = config.lines().rev();
        let value = lines.find_map(|line| line.trim().strip_prefix(name)?.strip_prefix('='));
        value.map(|value| value.trim_matches(['"', '\'']))
    };
    let number = |name: &str| {
        let number = setting(name).map(|text| {
            let number = text.parse::<f64>().ok().filter(|number| *number > 0.0);
            number.ok_or_else(|| format!("{CONFIG}: {name} must be a positive number"))
        });
        number.transpose()
    };
    if draft.language == "cpp" {
        let compile = format!("g++ -DONLINE_JUDGE -O2 -std={runtime} -s -o main {{source}}");
        draft.commands = Some(Commands {
            compile: Some(words(&compile)),
            run: words("./main"),
        });
    }
    if setting("INPUT_MODE") == Some("file") {
        let commands = draft.commands.get_or_insert_with(|| Commands {
            compile: None,
            run: words("python3 {source}"),
        });
        let shell = ["sh", "-c", WITH_FILES, "sh"].map(str::to_owned);
        commands.run.splice(..0, shell);
    }
    let checker = match take(draft, CHECKER) {
        Some(text) => comparison("checker", Some(DraftFile::spill(CHECKER, text))),
        None => comparison("words", None),
    };
    Ok(Problem {
        seconds: number("TIME_LIMIT")?,
        memory_kb: number("MEMORY_LIMIT")?.map(|mb| mb * 1024.0),
        test: take_test(draft, unix_lines),
        checker: Some(checker),
    })
}

/// Converts the Windows line endings of Codeforces. The engine converts only small texts.
fn unix_lines(text: Bytes) -> Data {
    match std::str::from_utf8(&text) {
        Ok(text) => Data::spill(text.replace("\r\n", "\n")),
        Err(_) => Data::spill(text),
    }
}
