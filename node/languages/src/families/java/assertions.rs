//! Assertions in Java.

use super::{Java, with_imports};
use crate::harness::harness;
use crate::joined::marks::Marks;
use crate::joined::operators::{Body, Guard, Head};
use crate::joined::outline::Outline;
use crate::joined::{
    Evidence, Joined, RENAMED, SyntaxCheck, TypeCheck, behind_main, main_of, split_preamble,
};
use crate::plan::{Plan, TooLarge, file};
use crate::shadows;
use crate::tokens::{start_of, tokens};

/// Class path with the library that MultiPL-E's programs import.
const WITH_TUPLES: &str = ".:/usr/share/java/javatuples.jar";

const MAIN: &str = "public static void main(String[] quorunArguments) throws Throwable";

/// Code behind the name `main` that makes it call its former body, and then the harness.
const AROUND_MAIN: &str = "(String[] a) throws Throwable { quorunTests(a); QuorunRecord.passed(); } static void quorunTests";

/// Mark that forms one statement with the next one, and does not change whether that can complete.
const NESTED_BRANCH: &str = "if (!QuorunRecord.checked()) throw null; else ";

const GUARD: Guard = Guard {
    in_operator: " QuorunOperators.applied();",
    at_entry: " QuorunOperators.inside.incrementAndGet(); try {",
    at_exit: "} finally { QuorunOperators.inside.decrementAndGet(); } ",
    classify,
};

impl Joined for Java {
    fn tests(&self, setup: &str, assertion: &str) -> String {
        if main_of(&tokens(assertion)).is_some() {
            return format!("{setup}\n{assertion}");
        }
        let (imports, statements) = split_preamble(assertion, &["import "]);
        format!("{setup}\n{imports}class QuorunAssertion {{ {MAIN} {{ {statements}\n}}}}")
    }

    fn mark(&self, tests: &str, evidence: Evidence) -> Option<String> {
        let outline = Outline::new(tests, tokens(tests), |outline, name| {
            outline.typed_function(name)
        });
        let mut marks = Marks::new(&outline, " QuorunRecord.checked(); ");

        for (at, token) in outline.tokens.iter().enumerate() {
            match *token {
                // Within the condition, the mark runs only if assertions are on.
                "assert" => marks.assertion(at, outline.end(at), " QuorunRecord.checked() && "),
                "throw" => marks.failure(at),
                "exit" | "halt"
                    if outline.follows(at, &["System", "."])
                        || outline.follows(at, &["getRuntime", "(", ")", "."]) =>
                {
                    marks.exit(at, "QuorunRecord.exitStatus(");
                }
                "if" | "switch" | "try" if outline.begins_statement(at) => marks.branch(at),
                "if" | "try" if outline.before(at, 1) != "else" => {
                    marks.branch_with(at, outline.start(at), NESTED_BRANCH);
                }
                "catch" if evidence == Evidence::Checks => {
                    marks.handler(at, " QuorunRecord.caught(");
                }
                _ if outline.calls_foreign_assertion(at) => marks.failure(at),
                _ => {}
            }
        }
        marks.finish(tests, evidence)
    }

    fn join(&self, plan: &mut Plan, tests: &str, marked: &str) -> Result<(), TooLarge> {
        if Evidence::of(plan) == Evidence::Checks {
            shadows::java::rename(&mut plan.spec, tests, &[]);
        }
        let mut program = behind_main(&plan.program()?, RENAMED);
        let mut harness = harness!("joined/QuorunRecord.java").source.to_owned();
        if Evidence::of(plan) == Evidence::Checks
            && let Some(insertions) = GUARD.insertions(&program, &tokens(&program), tests)
        {
            program = insertions.apply(&program);
            harness += harness!("joined/QuorunOperators.java").source;
        }

        // The tests may continue the program's class.
        if open_braces(tests) < 0
            && open_braces(&program) == 0
            && let Some(last) = tokens(&program).into_iter().rfind(|token| *token == "}")
        {
            program.truncate(start_of(last, &program));
        }

        // A file has at most one public class, and its imports come first.
        let marked = behind_main(marked, AROUND_MAIN).replace("\npublic class ", "\nclass ");
        let (imports, code) = split_imports(&marked);
        let source = with_imports(
            &format!("{program}\n{code}\n{harness}"),
            &imports.replace('\n', " "),
        );

        if source.contains("org.javatuples") {
            plan.language
                .env
                .entry("CLASSPATH".to_owned())
                .and_modify(|own| *own = format!("{WITH_TUPLES}:{own}"))
                .or_insert_with(|| WITH_TUPLES.to_owned());
            // A template of the JVM has the usual class path.
            plan.language.zygote.clear();
        }
        plan.set_program(source);
        Ok(())
    }

    fn syntax_check(&self, tests: &str) -> Option<SyntaxCheck> {
        let (_, code) = split_imports(tests);
        let class = if open_braces(tests) < 0 {
            "class Tests {"
        } else {
            ""
        };
        Some(SyntaxCheck {
            command: &[
                "javac",
                "-J-XX:TieredStopAtLevel=1",
                "-proc:none",
                "-XDshould-stop.ifNoError=PARSE",
                "-XDshould-stop.ifError=PARSE",
            ],
            source: file("assertion.java", format!("{class}{code}")),
        })
    }

    fn type_check(&self, tests: &str, _errors: &str) -> Option<TypeCheck> {
        Some(TypeCheck {
            program: "class QuorunProgram {}".to_owned(),
            tests: self.mark(tests, Evidence::Checks)?,
            option: "-nowarn",
            own_errors: &[
                "incompatible types",
                "incomparable types",
                "bad operand type",
                "is already defined",
                "cannot be dereferenced",
            ],
            reliable_lines: |output| output.lines().collect(),
        })
    }
}

/// Returns the lines with imports, and the others.
fn split_imports(tests: &str) -> (String, String) {
    tests
        .split_inclusive('\n')
        .partition(|line| line.starts_with("import "))
}

/// Returns by how many the opening braces outnumber the closing ones.
fn open_braces(source: &str) -> isize {
    let change = |token: &&str| isize::from(*token == "{") - isize::from(*token == "}");
    tokens(source).iter().map(change).sum()
}

fn classify<'a>(head: &Head<'a>) -> Body<'a> {
    let is_method = head.tokens.ends_with(&[")"]) || head.tokens.contains(&"throws");
    let names = if is_method {
        head.function_names()
    } else {
        Vec::new()
    };

    let compares = names.contains(&"equals") || names.contains(&"compareTo");
    let is_constructor = names.iter().any(|name| head.types.contains(name));
    Body {
        names,
        is_operator: compares && !head.tokens.contains(&"static"),
        can_count: !is_constructor,
    }
}
