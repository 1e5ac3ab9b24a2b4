//! Bash. In its tests any command can be a check, but only three things fail them: an `exit`, a
//! status after `set -e`, and the last status.

mod syntax;

use quorun_model::Language;
use quorun_model::job::Verdict;

use self::syntax::{is_command, mask, outline, pieces, statement};
use crate::harness::harness;
use crate::insertions::Insertions;
use crate::joined::marks::Marks;
use crate::joined::outline::Outline;
use crate::joined::script::{missing_calls, without_last_exit};
use crate::joined::{Evidence, Joined, SyntaxCheck};
use crate::plan::{Plan, TooLarge, file};
use crate::runtime::Runtime;
use crate::shadows::{Names, Tests};
use crate::support::{Assertions, Support};
use crate::tokens::{end_of, first_word, is_listed, masked_tokens, start_of};

/// A mark keeps `$?`, and does not end a script after `set -e`.
const CHECKED: &str = " quorun_checked && :; ";

/// Commands that are run for their status.
const COMPARISONS: [&str; 6] = ["[[", "[", "test", "diff", "cmp", "grep"];
/// Commands with which tests compare, or prepare what they compare.
const STANDARD: &str = "awk bc cat cd cmp comm cut diff echo eval expr false grep head jq let mapfile \
    md5sum printf read readarray sed seq sha256sum sort tail test tr true uniq wc xargs";
/// Words that only give a script its structure.
const KEYWORDS: [&str; 12] = [
    "if", "then", "elif", "else", "fi", "case", "esac", "for", "while", "until", "do", "done",
];
/// Commands that check nothing, even after `set -e`.
const CHORES: [&str; 13] = [
    "set", "echo", "printf", "local", "declare", "export", "return", "exit", "cd", "rm", "mkdir",
    "shift", "true",
];

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[],
    // A warning looks the same, so only the exit code distinguishes an error.
    is_uncaught: |line| {
        line.exit_code == 2
            && line.text.starts_with(line.entrypoint)
            && line.text.contains("syntax error")
    },
    interpreter: None,
};

pub(crate) struct Bash;

impl Support for Bash {
    fn assertions(&self, _language: &Language) -> Option<Assertions<'_>> {
        Some(Assertions::Joined(self))
    }
}

impl Joined for Bash {
    fn tests(&self, setup: &str, assertion: &str) -> String {
        let whole = with_fatal_conditions(assertion);
        let assertion = without_last_exit(&whole).unwrap_or(&whole);
        let calls = missing_calls(assertion, &outline(&mask(assertion)), " || quorun_exit");
        let mut tests = format!("{setup}\n{assertion}\n{calls}");

        // The last status does not count if `exit 0` has followed it, and another exit can fail.
        if whole.trim_end().ends_with("\nexit 0")
            && !failing_commands(&outline(&mask(&tests)), &tests, "exit").is_empty()
        {
            tests += "true\n";
        }
        tests
    }

    fn mark(&self, tests: &str, evidence: Evidence) -> Option<String> {
        let masked = mask(tests);
        let outline = outline(&masked);
        let pieces = pieces(&masked);
        let is_strict = pieces.iter().any(|piece| sets_errexit(statement(piece)));
        let last_status_counts = !ends_with_chore(&pieces);
        let has_case = outline.tokens.contains(&"esac");
        let mut marks = Marks::for_script(&outline, CHECKED);

        let mut follows_head = false;
        for piece in pieces.into_iter().filter(|piece| !piece.trim().is_empty()) {
            let code = statement(piece);
            let offset = end_of(piece, &masked) - code.len();
            let at = outline.index_at(offset);
            let written = &tests[offset..][..code.len()];
            let word = first_word(code.trim_start());

            // Nothing can precede the body of a function, `esac`, or a pattern in brackets.
            let can_mark = !((follows_head && code.len() == piece.len())
                || word == "esac"
                || (has_case && code.trim_start().starts_with('('))
                || written.contains("PIPESTATUS"));
            follows_head = piece.ends_with("()") || code.is_empty();
            let is_pattern = piece.ends_with(')') && word != "case";
            if is_pattern || matches!(word, "for" | "elif") {
                continue;
            }

            let is_list = code.contains("||") || code.contains("&&");
            let is_call = !word.is_empty()
                && !code.contains('=')
                && !CHORES.contains(&word)
                && !outline.defines(word)
                && written.split_whitespace().nth(1).is_some();

            let alternative = code.rsplit("||").next().unwrap_or(code);
            let last_command = alternative.rsplit("&&").next().unwrap_or(alternative);
            // `set -e` sees only the end of a list, or the status of the function around it.
            let status_counts = last_status_counts || (is_strict && outline.scope(at).is_some());
            let ends_script = is_strict && (compares(last_command) || (is_call && !is_list));
            let decides = !KEYWORDS.contains(&word)
                && (ends_script || (status_counts && compares(alternative)));
            let is_branch = matches!(word, "if" | "case") || is_list || compares(code);

            if decides && can_mark {
                marks.assertion(at, offset, CHECKED);
            } else if decides {
                marks.failure(at);
            } else if is_branch && can_mark && !code.contains("quorun_exit") {
                marks.branch_with(at, offset, CHECKED);
            }
        }

        let mut failures = failing_commands(&outline, tests, "exit");
        if is_strict || last_status_counts {
            failures.extend(failing_commands(&outline, tests, "return"));
        }
        for at in failures {
            marks.failure(at);
        }
        for (at, token) in outline.tokens.iter().enumerate() {
            match *token {
                "exit" if is_command(&outline, at) => marks.insert(outline.start(at), "quorun_"),
                "false" if is_command(&outline, at) => marks.failure(at),
                _ => {}
            }
        }
        marks.finish(tests, evidence)
    }

    fn join(&self, plan: &mut Plan, tests: &str, marked: &str) -> Result<(), TooLarge> {
        let program = plan.program()?;
        let commands = match Evidence::of(plan) {
            Evidence::Checks => standard_commands(&program, tests).join(" "),
            Evidence::End => String::new(),
        };
        let harness = harness!("joined/record.sh").source;
        plan.set_program(format!(
            "quorun_box=$PWD quorun_path=$PATH; {program}\n:\n{harness}quorun_restore {commands}\n{marked}\nquorun_exit\n"
        ));
        Ok(())
    }

    /// Bash finds a syntax error only when it gets there.
    fn verdict_of_syntax_error(&self) -> Verdict {
        Verdict::RuntimeError
    }

    fn syntax_check(&self, tests: &str) -> Option<SyntaxCheck> {
        Some(SyntaxCheck {
            command: &["bash", "-n"],
            source: file("assertion.sh", tests.to_owned()),
        })
    }
}

/// Returns the standard commands that tests use, and that neither they define nor the task asks for.
fn standard_commands<'a>(program: &str, tests: &'a str) -> Vec<&'a str> {
    let functions = |code: &str| {
        let masked = mask(code);
        let tokens = masked_tokens(&masked);
        let names = tokens.windows(3).filter_map(|near| match *near {
            ["function", name, _] | [name, "(", ")"] => Some(name.to_owned()),
            _ => None,
        });
        Names::from_iter(names)
    };

    // Commands also stand in strings.
    let words = Tests::new(tests, masked_tokens(tests));
    let mut kept = words.task_names(&functions(program), |name| is_listed(STANDARD, name));
    kept.append(&mut functions(tests));
    let mut commands = Vec::from_iter(STANDARD.split(' '));
    commands.retain(|name| words.uses(name) && !kept.contains(*name));
    commands
}

/// Returns whether a statement has a command that is run for its status.
fn compares(code: &str) -> bool {
    code.split(['|', '&']).any(|command| {
        let command = command.trim_start_matches([' ', '\t', '\n', '!']);
        if command.starts_with("((") {
            let assigns = command.replace("==", "").replace("!=", "").contains('=')
                && !command.contains(['<', '>']);
            return !assigns && !command.contains("++") && !command.contains("--");
        }
        let name = command.trim_start_matches('(').split_whitespace().next();
        name.is_some_and(|name| COMPARISONS.contains(&name))
    })
}

fn sets_errexit(code: &str) -> bool {
    let mut words = code.trim_end_matches(';').split_whitespace();
    words.next() == Some("set")
        && words.any(|word| word == "errexit" || (word.starts_with('-') && word.contains('e')))
}

/// Returns whether the last command of a script always succeeds.
fn ends_with_chore(pieces: &[&str]) -> bool {
    let mut statements = pieces
        .iter()
        .map(|piece| statement(piece).trim().trim_end_matches(';'));
    let last = statements.rfind(|code| !matches!(*code, "" | "}" | "fi" | "done" | "esac"));
    last.is_some_and(|code| {
        let last = code.rsplit("||").next().unwrap_or(code).trim_start();
        matches!(first_word(last), "echo" | "printf" | "true") && !compares(last)
    })
}

/// Returns the places at which `exit` or `return` can have another status than 0.
fn failing_commands(outline: &Outline<'_>, tests: &str, name: &str) -> Vec<usize> {
    let fails = |at: usize| {
        let status = tests[outline.end(at)..]
            .split(['\n', ';', '#', '&', '|'])
            .next();
        match status.map(str::trim) {
            Some("0") => false,
            // It passes the last status on.
            Some("") | None => outline.before(at, 1) == "|",
            Some(_) => true,
        }
    };
    let places = 0..outline.tokens.len();
    places
        .filter(|at| outline.token(*at) == name && is_command(outline, *at) && fails(*at))
        .collect()
}

/// Lets a condition on its own line end the script if it is false and nothing reads its status.
fn with_fatal_conditions(code: &str) -> String {
    let masked = mask(code);
    let lines = Vec::from_iter(
        masked
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty()),
    );

    let mut insertions = Insertions::default();
    for pair in lines.windows(2) {
        let line = pair[0];
        let next = code[start_of(pair[1], &masked)..]
            .lines()
            .next()
            .unwrap_or("");
        let is_alone = line.starts_with(['[', '('])
            && compares(line)
            && line.ends_with(']')
            && !line.contains("||");
        let is_read = next.starts_with(['}', ')', ';'])
            || next.contains("$?")
            || matches!(
                first_word(next),
                "fi" | "else" | "elif" | "then" | "do" | "return"
            );
        if is_alone && !is_read {
            insertions.add(end_of(line, &masked), " || exit 1");
        }
    }
    insertions.apply(code)
}
