//! Tests that every executor must pass, for checkers that are programs and for output files.

macro_rules! judging {
    ($with:path) => {
        use quorun_model::job::Checker;
        use quorun_model::job::CheckerProgram;
        use quorun_model::job::JobResult;
        use quorun_model::job::Protocol;

        /// Returns a task whose cases are judged by a program.
        fn judged(
            task: quorun_judge::Task,
            language: Language,
            source: &str,
            cases: &[(&str, Option<&str>)],
        ) -> quorun_judge::Task {
            let mut task = task;
            let file = SourceFile {
                name: "main".into(),
                content: source.to_owned().into(), executable: false };
            task.spec.tests = common::cases(cases);
            task.spec.checker = Checker::Program(Box::new(CheckerProgram {
                language: language.name.clone(),
                files: vec![file],
                entrypoint: "main".into(),
                limits: common::limits(),
                protocol: Protocol::Testlib,
                args: Vec::new(),
            }));
            task.checker = Some(language);
            task
        }

        fn verdicts(result: &JobResult) -> Vec<Verdict> {
            result.output.tests.iter().map(|test| test.outcome.verdict).collect()
        }

        #[test]
        fn checker_reads_case_and_decides_by_exit_code() {
            $with(|judge| async move {
                let checker = "import sys\n\
                    given, printed, expected = (open(name).read() for name in sys.argv[1:])\n\
                    print(f'{given!r} {printed!r} {expected!r}')\n\
                    sys.exit(0 if sorted(printed.split()) == sorted(expected.split()) else 1)\n";
                let program = common::task(common::bash(), "read line; echo $line");
                let cases = [("a b\n", Some("b a")), ("c\n", Some("d")), ("e", None)];
                let task = judged(program, common::python(), checker, &cases);
                let result = common::run(&judge, task).await;
                use Verdict::{Accepted, WrongAnswer};
                assert_eq!(verdicts(&result), [Accepted, WrongAnswer, WrongAnswer], "{result:?}");
                let messages: Vec<_> = result.output.tests.iter().map(|t| t.checker.as_deref()).collect();
                assert_eq!(messages, [
                    Some("'a b\\n' 'a b\\n' 'b a'"),
                    Some("'c\\n' 'c\\n' 'd'"),
                    // `read` fails without a newline, but the program still prints the text and
                    // exits with 0.
                    Some("'e' 'e\\n' ''"),
                ]);
                assert_eq!(result.outcome.verdict, WrongAnswer);
                assert_eq!(result.outcome.message.as_deref(), Some("test 2 of 3"));
                let judged = result.outcome.judged.unwrap();
                assert_eq!((judged.passed, judged.total), (1, 3));
                assert_eq!(judged.score.millionths(), 333_333);
                assert_eq!(judge.sandboxes()["discarded"], 0);
            });
        }

        #[test]
        fn checker_is_compiled_once_and_starts_in_clean_directory() {
            $with(|judge| async move {
                // The compile step records its time in the box. Every run starts from that content,
                // so the output shows whether the checker was compiled again.
                let language = common::language(
                    "noting",
                    Some(&["bash", "-c", "ls -A > seen; date +%s%N > compiled"]),
                    &["bash", "{source}"],
                );
                let checker = "cat compiled; cat seen; ls -A; echo x > left; echo $* >&2";
                let program = common::task(common::c(), "int main(void) { return 0; }");
                let cases = [("1", Some("1")), ("2", Some("2")), ("3", Some("3"))];
                let task = judged(program, language, checker, &cases);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
                let messages: Vec<_> = result.output.tests.iter().map(|t| t.checker.clone().unwrap()).collect();
                assert_eq!(messages[0], messages[1]);
                assert_eq!(messages[0], messages[2]);
                // The compiler did not see the files of the case.
                let lines: Vec<_> = messages[0].lines().skip(1).collect();
                assert_eq!(lines, ["main", "seen", "compiled", "expected", "input", "main", "output", "seen"]);
            });
        }

        #[test]
        fn checker_is_hidden_from_program() {
            $with(|judge| async move {
                let program = common::task(
                    common::bash(),
                    "cat input output expected 2>/dev/null; ls -A; cat main | grep -c secret",
                );
                let checker = "test \"$(cat output)\" = \"$(printf 'main\\n1')\" # secret";
                let cases = [("", Some("secret")), ("", Some("secret"))];
                let task = judged(program, common::bash(), checker, &cases);
                let result = common::run(&judge, task).await;
                assert_eq!(verdicts(&result), [Verdict::Accepted; 2], "{result:?}");
            });
        }

        #[test]
        fn checker_reports_partial_score() {
            $with(|judge| async move {
                let checker = "echo \"score $(cat output)\"; echo well; exit $(cat input)";
                let program = common::task(common::bash(), "read n; case $n in 0) echo 0.5;; 7) echo 0.25;; 1) echo 0;; esac");
                let task = judged(program, common::bash(), checker, &[("0\n", None), ("7\n", None), ("1\n", None)]);
                let result = common::run(&judge, task).await;
                use Verdict::{Accepted, WrongAnswer};
                assert_eq!(verdicts(&result), [Accepted, WrongAnswer, WrongAnswer], "{result:?}");
                let judged = result.outcome.judged.unwrap();
                assert_eq!((judged.passed, judged.score.millionths()), (1, 250_000));
                assert!(result.output.tests.iter().all(|t| t.checker.as_deref() == Some("well")));
            });
        }

        #[test]
        fn failed_checker_is_internal_error() {
            $with(|judge| async move {
                for (checker, words) in [
                    ("exit 3", "the checker ended with exit code 3"),
                    ("kill -9 $$", "the checker: ended by signal 9"),
                    ("while :; do :; done", "the checker: more than 200 ms of CPU time"),
                    ("yes", "the checker: printed more than"),
                    ("echo score 7", "the checker gave the score 7"),
                ] {
                    let program = common::task(common::bash(), "echo on");
                    let mut task = judged(program, common::bash(), checker, &[("", None), ("", None)]);
                    let Checker::Program(program) = &mut task.spec.checker else { unreachable!() };
                    if words.contains("200 ms") {
                        program.limits.cpu_ms = 200;
                    }
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, Verdict::InternalError, "{result:?}");
                    let message = result.outcome.message.unwrap();
                    assert!(message.starts_with("test 1 of 2: ") && message.contains(words), "{message}");
                    assert_eq!(result.output.tests.len(), 1);
                }
                let program = common::task(common::bash(), "echo on");
                let task = judged(program, common::c(), "int main(", &[("", None)]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::InternalError, "{result:?}");
                assert!(result.outcome.message.unwrap().contains("the checker cannot be compiled"));
                assert!(result.output.tests[0].checker.as_ref().unwrap().contains("error"));
                // The checker does not run for a program that failed by itself.
                let program = common::task(common::bash(), "exit 9");
                let task = judged(program, common::bash(), "exit 3", &[("", None)]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::RuntimeError, "{result:?}");
                assert_eq!(result.outcome.exit_code, Some(9));
            });
        }

        #[test]
        fn job_and_checker_evict_idle_sandboxes() {
            $with(|judge| async move {
                // With one slot there is room for two sandboxes. Each job finds both places taken,
                // by a sandbox that is still being cleaned or by idle ones of another owner or
                // size.
                for n in 0..6 {
                    let program = common::task(common::bash(), "echo on");
                    let cases = [("", None), ("", None)];
                    let mut task = judged(program, common::bash(), "exit 0", &cases);
                    task.spec.isolation_key = (n % 3 > 0).then(|| format!("key {n}"));
                    let Checker::Program(program) = &mut task.spec.checker else { unreachable!() };
                    program.limits.memory_kb = if n % 2 == 0 { 128 << 10 } else { 256 << 10 };
                    let result = common::run(&judge, task).await;
                    assert_eq!(verdicts(&result), [Verdict::Accepted; 2], "{result:?}");
                    let counts = judge.sandboxes();
                    assert!(counts["warm"] + counts["busy"] + counts["starting"] <= 2, "{counts:?}");
                }
            });
        }

        #[test]
        fn job_is_cancelled_while_checker_runs() {
            $with(|judge| async move {
                let program = common::task(common::bash(), "echo on");
                let task = judged(program, common::bash(), "sleep 600", &[("", None), ("", None)]);
                let cancel = CancellationToken::new();
                let job = judge.execute(common::with_work(task), JobStreams::default(), cancel.clone());
                let stop = async {
                    // The program and its checker have a sandbox each. When both are busy, the
                    // checker is about to run.
                    common::sandboxes(&judge, |counts| counts["busy"] == 2).await;
                    cancel.cancel();
                };
                let (result, ()) = tokio::time::timeout(common::TIMEOUT, async {
                    tokio::join!(job, stop)
                })
                .await
                .unwrap();
                let result = result.unwrap();
                assert_eq!(result.outcome.verdict, Verdict::Cancelled, "{result:?}");
                let next = common::run(&judge, common::task(common::bash(), "echo on")).await;
                common::assert_prints(&next, b"on\n");
            });
        }

        #[test]
        fn test_case_overrides_time_limits() {
            $with(|judge| async move {
                let source = "read n; while [ $n = 1 ]; do :; done; echo on";
                let mut task = common::task(common::bash(), source);
                task.spec.tests = common::cases(&[("0\n", Some("on")), ("1\n", Some("on")), ("0\n", Some("on"))]);
                task.spec.tests[1].cpu_ms = Some(100);
                let result = common::run(&judge, task).await;
                use Verdict::{Accepted, TimeLimit};
                assert_eq!(verdicts(&result), [Accepted, TimeLimit, Accepted], "{result:?}");
                let message = result.outcome.message.unwrap();
                assert_eq!(message, "test 2 of 3: more than 100 ms of CPU time");
            });
        }

        #[test]
        fn comparison_covers_truncated_output() {
            $with(|judge| async move {
                let mut task = common::task(common::bash(), "read n; printf \"%${n}s\" x; echo y");
                task.spec.limits.output_kb = 1;
                let expected = |n: usize| " ".repeat(n - 1) + "xy\n";
                let (short, long) = (expected(3000), expected(200_000));
                task.spec.tests = common::cases(&[
                    ("3000", Some(&short)),
                    ("200000", Some(&long)),
                    ("3000", Some(&short[..2999])),
                    ("200000", Some(&short)),
                ]);
                let result = common::run(&judge, task).await;
                use Verdict::{Accepted, OutputLimit, WrongAnswer};
                assert_eq!(verdicts(&result), [Accepted, Accepted, WrongAnswer, OutputLimit], "{result:?}");
                assert!(result.output.tests[0].stdout.len() == 3002);
            });
        }

        #[test]
        fn long_answer_may_have_blanks_at_line_ends() {
            $with(|judge| async move {
                let mut task = common::task(common::bash(), "printf '1 \\r\\n%.0s' {1..20000}");
                task.spec.limits.output_kb = 1;
                task.spec.checker = quorun_model::job::Checker::Lines;
                task.spec.tests = common::cases(&[("", Some(&"1\n".repeat(20_000)))]);
                let result = common::run(&judge, task).await;
                assert_eq!(verdicts(&result), [Verdict::Accepted], "{:?}", result.outcome);
            });
        }

        #[test]
        fn truncated_text_ends_at_character_boundary() {
            $with(|judge| async move {
                let source = "printf ab; for ((n = 0; n < 700; n++)); do printf '\\u20ac%.0s' {1..10}; done";
                let mut task = common::task(common::bash(), source);
                task.spec.limits.output_kb = 4;
                let result = common::run(&judge, task.clone()).await;
                assert!(result.output.stdout_truncated);
                let text = std::str::from_utf8(&result.output.stdout).unwrap();
                assert_eq!((text.len(), text.ends_with('\u{20ac}')), (4094, true));
                task.spec.tests = common::cases(&[("", None), ("", None)]);
                task.spec.limits.output_kb = 400;
                let result = common::run(&judge, task).await;
                let test = &result.output.tests[0];
                let text = std::str::from_utf8(&test.stdout).unwrap();
                assert_eq!((text.len(), test.stdout_truncated), (16_382, true));
            });
        }

        #[test]
        fn compiler_has_separate_memory_limit() {
            $with(|judge| async move {
                // The compile step and the last program need about 100 MB each.
                let fill = "head -c 100000000 /dev/zero | tail -c 99999999 | wc -c";
                let step = format!("{fill} > size; date +%s%N >> size");
                let language = common::language("heavy", Some(&["bash", "-c", &step]), &["bash", "{source}"]);
                let mut task = common::task(language, "cat size");
                task.spec.limits.memory_kb = 32 << 10;
                let first = common::run(&judge, task.clone()).await;
                assert_eq!(first.outcome.verdict, Verdict::Accepted, "{first:?}");
                assert!(first.output.stdout.starts_with(b"99999999\n"));
                // With test cases, the program is compiled only once as well.
                task.spec.tests = common::cases(&[("", None), ("", None)]);
                let result = common::run(&judge, task.clone()).await;
                assert_eq!(verdicts(&result), [Verdict::Accepted; 2], "{result:?}");
                assert_eq!(result.output.tests[0].stdout, result.output.tests[1].stdout);
                task.spec.files[0].content = fill.to_owned().into();
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::MemoryLimit, "{result:?}");
            });
        }

        #[test]
        fn large_program_runs_all_test_cases() {
            $with(|judge| async move {
                let step = "head -c 40000000 /dev/zero | tr '\\0' x > large; date +%s%N > compiled";
                let language = common::language("large", Some(&["bash", "-c", step]), &["bash", "{source}"]);
                let mut task = common::task(language, "cat large | tr -d x; stat -c %s large; cat compiled");
                task.spec.tests = common::cases(&[("", None); 4]);
                let result = common::run(&judge, task).await;
                assert_eq!(verdicts(&result), [Verdict::Accepted; 4], "{result:?}");
                let printed: Vec<_> = result.output.tests.iter().map(|test| &test.stdout[..]).collect();
                assert!(printed[0].starts_with(b"40000000\n"));
                assert!(printed[1] == printed[2] && printed[1] == printed[3]);
            });
        }

        #[test]
        fn syntax_error_is_verified() {
            $with(|judge| async move {
                let cases = [("", Some("1")), ("", Some("1"))];
                let mut task = common::task(common::python(), "print(1)\nx = = 2\n");
                let alone = common::run(&judge, task.clone()).await;
                assert_eq!(alone.outcome.verdict, Verdict::CompileError, "{alone:?}");
                assert!(String::from_utf8_lossy(&alone.output.stderr).contains("SyntaxError"));
                task.spec.tests = common::cases(&cases);
                let result = common::run(&judge, task.clone()).await;
                assert_eq!(result.outcome.verdict, Verdict::CompileError, "{result:?}");
                assert!(result.output.tests.is_empty());
                let compile = result.output.compile.unwrap();
                assert!(String::from_utf8_lossy(&compile.stderr).contains("SyntaxError"));
                for source in [
                    "import sys\nprint('SyntaxError: no', file=sys.stderr)\nsys.exit(1)",
                    "print(1, flush=True)\neval('= =')",
                ] {
                    task.spec.files[0].content = source.to_owned().into();
                    let result = common::run(&judge, task.clone()).await;
                    assert_eq!(verdicts(&result), [Verdict::RuntimeError; 2], "{result:?}");
                }
            });
        }

        #[test]
        fn runtime_out_of_memory_is_memory_limit() {
            $with(|judge| async move {
                let task = common::task(common::python(), "print('before', flush=True)\nx = ' ' * (1 << 60)");
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::MemoryLimit, "{result:?}");
                assert_eq!(&result.output.stdout[..], b"before\n");
            });
        }

        #[test]
        fn uncaught_checker_exception_is_internal_error() {
            $with(|judge| async move {
                for (checker, verdict) in [
                    ("import nothing", Verdict::InternalError),
                    ("x = = 1", Verdict::InternalError),
                    ("raise SystemExit('not what was asked for')", Verdict::WrongAnswer),
                ] {
                    let program = common::task(common::bash(), "echo on");
                    let task = judged(program, common::python(), checker, &[("", None)]);
                    let result = common::run(&judge, task).await;
                    assert_eq!(verdicts(&result), [verdict], "{result:?}");
                }
            });
        }

        #[test]
        fn output_files_are_returned_and_missing_ones_reported() {
            $with(|judge| async move {
                let source = "mkdir -p d/e; printf text > d/e/text; printf '\\377\\0' > bytes; : > empty;\
                    ln -s /etc/passwd link; ln -s / root; mkfifo fifo; truncate -s 100M sparse;\
                    head -c 3000 /dev/zero > large; exit 3";
                let mut task = common::task(common::bash(), source);
                task.spec.limits.output_kb = 2;
                let names = ["d/e/text", "bytes", "empty", "missing", "link", "root/etc/passwd", "fifo",
                    "d/e", "large", "main", "sparse"];
                task.spec.outputs = names.iter().map(|name| (*name).to_owned()).collect();
                let result = common::run(&judge, task.clone()).await;
                assert_eq!(result.outcome.verdict, Verdict::RuntimeError, "{result:?}");
                let files = &result.output.files;
                assert!(files.iter().map(|file| &file.name[..]).eq(names), "{files:?}");
                let content = |n: usize| (&files[n].content[..], files[n].size, files[n].truncated);
                assert_eq!(content(0), (&b"text"[..], 4, false));
                assert_eq!(content(1), (&b"\xff\0"[..], 2, false));
                assert_eq!(content(2), (&b""[..], 0, false));
                assert!(files[..3].iter().all(|file| file.missing.is_none()));
                for (n, words) in [(3, "no such file"), (4, "link"), (5, "link"), (6, "no regular file"), (7, "directory")] {
                    assert!(files[n].missing.as_ref().unwrap().contains(words), "{:?}", files[n]);
                    assert!(files[n].content.is_empty());
                }
                // All files together share the limit of one output stream.
                assert_eq!((files[8].size, files[8].content.len(), files[8].truncated), (3000, 2048 - 6, true));
                assert!(files[9].truncated && files[9].content.is_empty());
                assert_eq!((files[10].size, files[10].truncated), (100 << 20, true));
                let held: usize = files.iter().map(|file| file.content.len()).sum();
                assert_eq!(held, 2048);
                // No file is left for the next job, and a program that does not compile returns no
                // files.
                let next = common::run(&judge, common::task(common::bash(), "ls -A")).await;
                common::assert_prints(&next, b"main\n");
                task.language = common::c();
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::CompileError, "{result:?}");
                assert!(result.output.files.is_empty());
            });
        }

        #[test]
        fn killed_program_returns_output_files() {
            $with(|judge| async move {
                let mut task = common::task(common::bash(), "echo kept > f; while :; do echo more >> g; done");
                task.spec.limits.cpu_ms = 300;
                task.spec.outputs = vec!["f".into(), "g".into()];
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::TimeLimit, "{result:?}");
                let files = &result.output.files;
                assert_eq!(files[0].content, &b"kept\n"[..]);
                assert!(files[1].content.starts_with(b"more\n"));
            });
        }
    };
}
