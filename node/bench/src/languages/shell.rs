//! Shell scripts that time a solution in the container of a reference.

use anyhow::Context;

use super::TIMEOUT;
use super::solutions::{EXPECTED, input};
use crate::reference::Container;
use crate::solution::Solution;

/// Command of the containers.
pub(super) const COMMAND: [&str; 2] = ["bash", "-e"];

/// Defines the steps of a solution without a sandbox.
const PLAIN: &str = r#"
begin() { cp ./* "$box"; }
compile() { "$@"; }
run() { "$@" < input > output; }
end() { cd - > /dev/null; cp "$box/output" .; }
box=$(mktemp -d)
"#;

/// Defines them as a judge calls isolate 1: one box for the solution, and one call with limits and a
/// report for each command.
const ISOLATE: &str = r#"
limited() { isolate --cg --meta=/tmp/meta $ISOLATE_OPTIONS "$@"; }
begin() { box=$(isolate --cg --init)/box; cp ./* "$box"; }
compile() { limited --run -- "$(command -v "$1")" "${@:2}"; }
run() { limited --stdin=input --stdout=output --run -- "$(command -v "$1")" "${@:2}"; }
end() { cd - > /dev/null; cp "$box/output" .; isolate --cg --cleanup; }
"#;

/// Returns the milliseconds that the commands of a solution take.
pub(super) async fn time(
    shell: &mut Container,
    solution: &Solution,
    cases: usize,
) -> anyhow::Result<f64> {
    let Solution { file, run, .. } = solution;
    let source = solution.unseen();
    let input = input();
    let compile = match solution.compile {
        "" => String::new(),
        command => format!("compile {command} >&2 < /dev/null"),
    };
    let steps = format!("{compile}\nfor _ in {{1..{cases}}}; do run {run}; done");
    let start = "began=${EPOCHREALTIME/./}";
    let stop = "took=$((${EPOCHREALTIME/./} - began))";
    // Only a sandbox's preparation counts.
    let timed = match shell.has_isolate() {
        true => format!("{ISOLATE}{start}; begin; cd \"$box\"\n{steps}\nend; {stop}"),
        false => {
            format!("{PLAIN}begin; cd \"$box\"; {start}\n{steps}\n{stop}; end; rm -r \"$box\"")
        }
    };
    let script = format!(
        "cd \"$(mktemp -d)\"; echo -n '{input}' > input; cat > {file} << 'END'\n{source}END\n\
         {timed}\n\
         echo -n '{EXPECTED}' | cmp - output >&2; rm -r \"$PWD\"; cd /; echo $took\n"
    );
    let line = shell.request(&script, TIMEOUT).await;
    let failed = || format!("{} has failed for {}", shell.name(), solution.name);
    let line = line.with_context(failed)?;
    Ok(line.trim().parse::<f64>().with_context(failed)? / 1000.0)
}
