//! Tests that every executor must pass, for contest problems: checkers with the protocol of Kattis,
//! interactors, multi-pass problems and test groups.

macro_rules! contest {
    ($with:path) => {
        use quorun_model::job::SourceFile;

        use super::common;
        use quorun_judge::Task;
        use quorun_model::job::Aggregation;
        use quorun_model::job::Checker;
        use quorun_model::job::CheckerProgram;
        use quorun_model::job::JobResult;
        use quorun_model::job::Points;
        use quorun_model::job::Protocol;
        use quorun_model::job::TestCase;
        use quorun_model::job::TestGroup;
        use quorun_model::job::Verdict;
        use quorun_model::language::Language;

        const ECHO: &str = "cat";

        /// Returns a program that judges with the protocol of Kattis.
        fn program(language: &Language, source: &str) -> Box<CheckerProgram> {
            Box::new(CheckerProgram {
                language: language.name.clone(),
                files: vec![SourceFile {
                    name: "main".into(),
                    content: source.to_owned().into(), executable: false }],
                entrypoint: "main".into(),
                limits: common::limits(),
                protocol: Protocol::Kattis,
                args: vec!["own".into()],
            })
        }

        fn checked(mut task: Task, source: &str, cases: &[(&str, Option<&str>)]) -> Task {
            let language = common::bash();
            task.spec.tests = common::cases(cases);
            task.spec.checker = Checker::Program(program(&language, source));
            task.checker = Some(language);
            task
        }

        fn talking(mut task: Task, language: Language, source: &str, inputs: &[&str]) -> Task {
            let cases: Vec<_> = inputs.iter().map(|input| (*input, None)).collect();
            task.spec.tests = common::cases(&cases);
            task.spec.checker = Checker::Interactor(program(&language, source));
            task.checker = Some(language);
            task
        }

        fn verdicts(result: &JobResult) -> Vec<Option<Verdict>> {
            result.output.tests.iter().map(|test| test.verdict()).collect()
        }

        /// Interactor of a guessing game: `guess N`, answered by `lower`, `higher` or `correct`, with
        /// ten guesses.
        const GAME: &str = "import sys\n\
            secret = int(open(sys.argv[1]).read())\n\
            for turn in range(10):\n\
            \x20   line = sys.stdin.readline().split()\n\
            \x20   if len(line) != 2 or line[0] != 'guess':\n\
            \x20       open(sys.argv[3] + 'judgemessage.txt', 'w').write(f'turn {turn}: {line}')\n\
            \x20       sys.exit(43)\n\
            \x20   guess = int(line[1])\n\
            \x20   print('correct' if guess == secret else 'lower' if guess > secret else 'higher', flush=True)\n\
            \x20   if guess == secret:\n\
            \x20       sys.exit(42)\n\
            open(sys.argv[3] + 'judgemessage.txt', 'w').write('too many guesses')\n\
            sys.exit(43)\n";

        #[test]
        fn kattis_checker_has_its_call_and_feedback() {
            $with(|judge| async move {
                let checker = "cd . && test -d \"$3\" && test \"${3: -1}\" = / || exit 1\n\
                    echo \"$(cat $1) $(cat $2) $(cat) ${*:4}\" > $3judgemessage.txt\n\
                    echo try > $3teammessage.txt\n\
                    echo debug\n\
                    if test \"$(cat $2)\" = half; then echo 0.5 > $3score.txt; fi\n\
                    if test \"$(cat $2)\" = no; then exit 43; fi\n\
                    exit 42";
                let mut task = checked(
                    common::task(common::bash(), ECHO),
                    checker,
                    &[("1", Some("yes")), ("2", Some("no")), ("3", Some("half"))],
                );
                task.spec.tests[2].checker_args = Some(vec!["a b".into(), "c".into()]);
                let result = common::run(&judge, task).await;
                use Verdict::{Accepted, WrongAnswer};
                assert_eq!(verdicts(&result), [Some(Accepted), Some(WrongAnswer), Some(Accepted)], "{result:?}");
                let messages: Vec<_> = result.output.tests.iter().map(|t| t.checker.as_deref()).collect();
                assert_eq!(messages, [Some("1 yes 1 own"), Some("2 no 2 own"), Some("3 half 3 a b c")]);
                assert!(result.output.tests.iter().all(|t| t.team_message.as_deref() == Some("try")));
                let judged = result.outcome.judged.unwrap();
                assert_eq!(judged.earned.unwrap().points.get(), 1.5);
                assert_eq!(judged.score.millionths(), 500_000);
            });
        }

        #[test]
        fn other_exit_codes_of_kattis_checker_are_failures() {
            $with(|judge| async move {
                for (checker, words) in [
                    ("exit 0", "the checker ended with exit code 0"),
                    ("exit 1", "the checker ended with exit code 1"),
                    ("kill -9 $$", "the checker: ended by signal 9"),
                    ("echo x > $3score.txt; exit 42", "the checker gave the score x"),
                    ("echo 2 > $3nextpass.in; exit 42", "the job has no passes"),
                ] {
                    let task = checked(common::task(common::bash(), ECHO), checker, &[("", None)]);
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, Verdict::InternalError, "{result:?}");
                    let message = result.outcome.message.unwrap();
                    assert!(message.contains(words), "{message}");
                }
            });
        }

        #[test]
        fn program_plays_with_interactor() {
            $with(|judge| async move {
                let search = "low, high = 1, 1000\n\
                    while True:\n\
                    \x20   middle = (low + high) // 2\n\
                    \x20   print('guess', middle, flush=True)\n\
                    \x20   answer = input()\n\
                    \x20   if answer == 'correct': break\n\
                    \x20   if answer == 'lower': high = middle - 1\n\
                    \x20   else: low = middle + 1\n";
                let in_c = "#include <stdio.h>\n#include <string.h>\n\
                    int main(void) { int low = 1, high = 1000; char word[9]; for (;;) { int m = (low + high) / 2;\n\
                    printf(\"guess %d\\n\", m); fflush(stdout); if (scanf(\"%8s\", word) != 1) return 1;\n\
                    if (!strcmp(word, \"correct\")) return 0; if (*word == 'l') high = m - 1; else low = m + 1; } }";
                let one_by_one = "n=1; while :; do echo guess $n; read a || exit 0; test $a = correct && exit; n=$((n + 1)); done";
                for (language, source, last) in [
                    (common::python(), search, Verdict::Accepted),
                    (common::c(), in_c, Verdict::Accepted),
                    (common::bash(), one_by_one, Verdict::WrongAnswer),
                ] {
                    let task = talking(common::task(language, source), common::python(), GAME, &["1", "7", "1000"]);
                    let result = common::run(&judge, task).await;
                    let accepted = Some(Verdict::Accepted);
                    assert_eq!(verdicts(&result), [accepted, accepted, Some(last)], "{result:?}");
                    if last == Verdict::WrongAnswer {
                        assert_eq!(result.output.tests[2].checker.as_deref(), Some("too many guesses"));
                        assert_eq!(result.outcome.message.as_deref(), Some("test 3 of 3"));
                    }
                }
            });
        }

        #[test]
        fn interaction_ends_with_expected_verdict() {
            $with(|judge| async move {
                use Verdict::{Accepted, InternalError, RuntimeError, TimeLimit, WrongAnswer};
                let endless = "while :; do echo guess 1; done";
                let listener = "import os, sys; os.close(1); os._exit(42 if sys.stdin.read() else 43)";
                for (source, interactor, verdict) in [
                    // The program ends early, well or not.
                    ("exit 0", GAME, WrongAnswer),
                    ("exit 3", GAME, RuntimeError),
                    // The interactor goes on talking to a program that has ended.
                    ("exit 0", "import sys; sys.stdin.read(); print('x' * 2_000_000); sys.exit(43)", WrongAnswer),
                    // Each waits for the other.
                    ("read line", GAME, TimeLimit),
                    // The interactor ends early, and the program goes on.
                    (endless, "import sys; sys.exit(43)", WrongAnswer),
                    ("sleep 600", "import sys; sys.exit(43)", WrongAnswer),
                    ("sleep 600", "import sys; sys.exit(42)", TimeLimit),
                    ("cat > /dev/null; exit 4", "import sys; sys.exit(42)", RuntimeError),
                    ("cat", "import sys; sys.exit(42)", Accepted),
                    // The interactor closes its stdout, and reads to the end.
                    ("cat; echo answer", listener, Accepted),
                    ("cat", listener, WrongAnswer),
                    ("cat; exec >&-; sleep 600", listener, TimeLimit),
                    // The interactor fails.
                    ("cat", "import sys; sys.exit(0)", InternalError),
                    ("exit 0", "input()", InternalError),
                ] {
                    let mut task = talking(common::task(common::bash(), source), common::python(), interactor, &["7"]);
                    if verdict == TimeLimit {
                        task.spec.limits.wall_ms = 1500;
                    }
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, verdict, "{source}: {result:?}");
                }
            });
        }

        #[test]
        fn interactor_that_ends_during_compilation_decides() {
            $with(|judge| async move {
                use Verdict::{CompileError, InternalError, WrongAnswer};
                for (source, interactor, verdict) in [
                    ("int main(void) { return 0; } // rejected", "exit 43", WrongAnswer),
                    ("int main(void) { return 0; } // failed", "exit 1", InternalError),
                    ("int main(", "exit 43", CompileError),
                ] {
                    let mut language = common::c();
                    let compile = language.compile.as_mut().unwrap();
                    // The compiler is slower than the interactor.
                    compile.splice(0..0, ["sh", "-c", "sleep 1; exec \"$@\"", "sh"].map(String::from));
                    let task = talking(common::task(language, source), common::bash(), interactor, &["1"]);
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, verdict, "{source}: {result:?}");
                }
            });
        }

        #[test]
        fn interactor_that_does_not_compile_is_internal_error() {
            $with(|judge| async move {
                let task = talking(common::task(common::bash(), ECHO), common::c(), "int main(", &["1", "2"]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::InternalError, "{result:?}");
                let message = result.outcome.message.unwrap();
                assert!(message.contains("the interactor cannot be compiled"), "{message}");
                assert!(result.output.tests[0].checker.as_ref().unwrap().contains("error"));
                // A program that does not compile has that verdict.
                let task = talking(common::task(common::c(), "int main("), common::python(), GAME, &["1"]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::CompileError, "{result:?}");
            });
        }

        #[test]
        fn large_dialogue_arrives_complete() {
            $with(|judge| async move {
                // The interactor sends a megabyte before it reads, and checks that it comes back.
                let interactor = "import sys, threading\n\
                    text = ''.join(f'{n}\\n' for n in range(150000))\n\
                    def say(): sys.stdout.write(text); sys.stdout.flush(); sys.stdout.close()\n\
                    teller = threading.Thread(target=say); teller.start()\n\
                    heard = sys.stdin.read(len(text))\n\
                    import os; os._exit(42 if heard == text else 43)\n";
                let task = talking(common::task(common::bash(), ECHO), common::python(), interactor, &["", ""]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
            });
        }

        #[test]
        fn checker_asks_for_further_passes() {
            $with(|judge| async move {
                // Each pass halves the number. The checker counts the passes in a file of its own.
                let checker = "read n; echo $n >> $3seen; echo pass $n >> $3judgemessage.txt\n\
                    test $n = 1 && { test \"$(wc -l < $3seen)\" = 3 && exit 42 || exit 43; }\n\
                    echo $n > $3nextpass.in; exit 42";
                let halve = "read n; echo $((n / 2))";
                for (passes, verdict) in [(3, Verdict::Accepted), (2, Verdict::InternalError)] {
                    let mut task = checked(common::task(common::bash(), halve), checker, &[("8\n", None), ("8\n", None)]);
                    task.spec.passes = Some(passes);
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, verdict, "{result:?}");
                    if verdict == Verdict::Accepted {
                        let messages = Some("pass 4\npass 2\npass 1");
                        assert!(result.output.tests.iter().all(|test| test.checker.as_deref() == messages));
                    } else {
                        let message = result.outcome.message.unwrap();
                        assert_eq!(message, "test 1 of 2: pass 3 was asked for, but the job has at most 2");
                    }
                }
            });
        }

        #[test]
        fn interactor_asks_for_further_pass() {
            $with(|judge| async move {
                // The program cannot know the number in its second run, unless the interactor says it.
                let interactor = "import os, sys\n\
                    known = open(sys.argv[1]).read().strip()\n\
                    print(known, flush=True)\n\
                    heard = input()\n\
                    if known == 'start':\n\
                    \x20   open(sys.argv[3] + 'nextpass.in', 'w').write(heard)\n\
                    \x20   sys.exit(42)\n\
                    sys.exit(42 if heard == 'again 17' else 43)\n";
                let source = "read word; if test $word = start; then echo 17; else echo again $word; fi";
                let mut task = talking(common::task(common::bash(), source), common::python(), interactor, &["start", "start"]);
                task.spec.passes = Some(2);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
            });
        }

        #[test]
        fn groups_skip_cases_and_give_points() {
            $with(|judge| async move {
                let group = |name: &str, points, require_pass: &[u32]| TestGroup {
                    name: name.into(),
                    points: Points::new(points),
                    aggregation: Aggregation::PassFail,
                    require_pass: require_pass.to_vec(),
                    stop_on_failure: true,
                    ..TestGroup::default()
                };
                let mut task = common::task(common::bash(), "read n; echo $n; test $n -lt 3");
                task.spec.groups = vec![group("1", 30.0, &[]), group("2", 30.0, &[0]), group("3", 40.0, &[1])];
                let case = |n: u32, group: u32| TestCase {
                    group: Some(group),
                    ..common::cases(&[(&format!("{n}\n"), Some(&format!("{n}")))])[0].clone()
                };
                task.spec.tests = vec![case(1, 0), case(2, 0), case(3, 1), case(1, 1), case(1, 2)];
                let result = common::run(&judge, task).await;
                use Verdict::{Accepted, RuntimeError};
                assert_eq!(verdicts(&result), [Some(Accepted), Some(Accepted), Some(RuntimeError), None, None], "{result:?}");
                assert_eq!(result.outcome.message.as_deref(), Some("test 3 of 5: exit code 1"));
                let groups: Vec<_> = result.output.groups.iter().map(|g| (g.verdict, g.earned.points.get())).collect();
                assert_eq!(groups, [(Some(Accepted), 30.0), (Some(RuntimeError), 0.0), (None, 0.0)]);
                let judged = result.outcome.judged.unwrap();
                assert_eq!((judged.passed, judged.total, judged.score.millionths()), (2, 5, 300_000));
            });
        }
    };
}
