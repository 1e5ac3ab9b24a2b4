//! Tests that every executor must pass, as a macro that each kind of executor uses.

#[macro_use]
mod contest;
#[macro_use]
mod files;
#[macro_use]
mod judging;
#[macro_use]
mod network;

macro_rules! suite {
    ($with:path) => {
        use bytes::Bytes;
        use quorun_judge::JobStreams;
        use quorun_sandbox::LogChunk;
        use quorun_sandbox::Stream;
        use quorun_model::job::SourceFile;
        use quorun_model::job::Verdict;
        use quorun_model::language::Language;
        use tokio::sync::mpsc;
        use tokio_util::sync::CancellationToken;

        #[test]
        fn hello() {
            $with(|judge| async move {
                let result =
                    common::run(&judge, common::task(common::python(), "print('hello')")).await;
                common::assert_prints(&result, b"hello\n");
                assert_eq!(result.outcome.exit_code, Some(0));
                assert!(result.outcome.cpu_us > 0);
                assert!(result.outcome.wall_us > 0);
                assert!(result.outcome.memory_kb > 1000);
                let result =
                    common::run(&judge, common::task(common::node(), "console.log('hello')"))
                        .await;
                common::assert_prints(&result, b"hello\n");
            });
        }

        #[test]
        fn many_jobs_share_few_sandboxes() {
            $with(|judge| async move {
                let jobs = (0..12).map(|number| {
                    let judge = judge.clone();
                    async move {
                        let task = common::task(common::bash(), format!("echo {number}"));
                        let result = common::run(&judge, task).await;
                        common::assert_prints(&result, format!("{number}\n").as_bytes());
                    }
                });
                futures::future::join_all(jobs).await;
                let counts = judge.sandboxes();
                assert!(counts["warm"] + counts["busy"] <= 2, "{counts:?}");
            });
        }

        #[test]
        fn stdin_is_read() {
            $with(|judge| async move {
                let mut task = common::task(common::perl(), "print scalar reverse <STDIN>");
                task.spec.stdin = "abc".into();
                common::assert_prints(&common::run(&judge, task).await, b"cba");
            });
        }

        #[test]
        fn stdin_is_seekable_file() {
            $with(|judge| async move {
                let source = "import mmap, os, stat, sys\n\
                    print(sum(map(int, sys.stdin)))\nsys.stdin.seek(0)\nprint(sum(map(int, sys.stdin)))\n\
                    print(len(mmap.mmap(0, 0, prot=mmap.PROT_READ)), os.fstat(0).st_size)\n\
                    print(open('/dev/stdin').read().split())\n\
                    for change in [lambda: os.ftruncate(0, 0), lambda: os.write(0, b'x'),\n\
                        lambda: os.write(os.open('/dev/stdin', os.O_RDWR), b'x')]:\n\
                    \x20 try: change(); print('changed')\n\
                    \x20 except OSError: pass\n";
                let mut task = common::task(common::python(), source);
                task.spec.stdin = "5\n6\n".into();
                let result = common::run(&judge, task.clone()).await;
                common::assert_prints(&result, b"11\n11\n4 4\n['5', '6']\n");
                task.spec.tests = common::cases(&[("5\n6\n", Some("11\n11\n4 4\n['5', '6']"))]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
            });
        }

        #[test]
        fn files_arguments_and_environment_arrive() {
            $with(|judge| async move {
                let source = "open F, '<', 'data/in.txt' or die; print <F>, \"@ARGV\", $ENV{A}, $ENV{B}";
                let mut task = common::task(common::perl(), source);
                task.spec.files.push(SourceFile {
                    name: "data/in.txt".into(),
                    content: "file ".into(), executable: false });
                task.spec.args = vec!["one".into(), "two words".into()];
                task.language.env.insert("A".into(), " a".into());
                task.language.env.insert("B".into(), " b".into());
                task.spec.env.insert("B".into(), " changed".into());
                let result = common::run(&judge, task).await;
                common::assert_prints(&result, b"file one two words a changed");
            });
        }

        #[test]
        fn environment_and_descriptors_do_not_leak() {
            $with(|judge| async move {
                let source = "print join(',', sort keys %ENV), \"\\n\";\
                              opendir D, '/proc/self/fd'; my $own = fileno(D) // 3;\
                              print join(',', grep { /^\\d+$/ && $_ != $own } sort readdir D)";
                let result = common::run(&judge, common::task(common::perl(), source)).await;
                // Perl has its script open as 3 and the directory as 4.
                let stdout = String::from_utf8(result.output.stdout.to_vec()).unwrap();
                let (names, descriptors) = stdout.split_once('\n').unwrap();
                // Containers also set LOGNAME and USER, because the job's user is not in the
                // image's passwd file.
                let known = ["HOME,LANG,PATH,TMPDIR", "HOME,LANG,LOGNAME,PATH,TMPDIR,USER"];
                // A native node sets these for the host's toolchains.
                let of_toolchains = "CONDA_PREFIX GOMAXPROCS LD_LIBRARY_PATH LSAN_OPTIONS MKL_NUM_THREADS \
                    NODE_OPTIONS NODE_PATH NUMBA_NUM_THREADS NUMEXPR_NUM_THREADS OMP_NUM_THREADS \
                    OPENBLAS_NUM_THREADS POLARS_MAX_THREADS PYTHONPATH RAYON_NUM_THREADS";
                let mut names = Vec::from_iter(names.split(','));
                if !judge.capabilities().has(quorun_model::Capability::Images) {
                    names.retain(|name| !of_toolchains.split(' ').any(|own| own == *name));
                }
                let names = names.join(",");
                assert!(known.contains(&&*names), "{names}");
                assert!(["0,1,2", "0,1,2,3", "0,1,2,3,4"].contains(&descriptors), "{descriptors}");
            });
        }

        #[test]
        fn exit_code_is_reported() {
            $with(|judge| async move {
                for code in [1, 42, 127, 255] {
                    let task = common::task(common::bash(), format!("exit {code}"));
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, Verdict::RuntimeError);
                    assert_eq!(result.outcome.exit_code, Some(code));
                    assert_eq!(result.outcome.signal, None);
                }
            });
        }

        #[test]
        fn signal_is_reported() {
            $with(|judge| async move {
                for signal in [1, 6, 9, 11, 13, 15] {
                    let task = common::task(common::perl(), format!("kill {signal}, $$; sleep 60"));
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, Verdict::RuntimeError, "{result:?}");
                    assert_eq!(result.outcome.signal, Some(signal));
                    assert_eq!(result.outcome.exit_code, None);
                    assert!(result.outcome.message.unwrap().contains("SIG"));
                }
            });
        }

        #[test]
        fn endless_loop_is_time_limit() {
            $with(|judge| async move {
                let mut task = common::task(common::perl(), "print 'on'; $| = 1; 1 while 1");
                task.spec.limits.cpu_ms = 300;
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::TimeLimit, "{result:?}");
                assert!(result.outcome.message.unwrap().contains("300 ms of CPU"));
                assert!(result.outcome.cpu_us >= 290_000, "{}", result.outcome.cpu_us);
                assert!(result.outcome.cpu_us <= 1_000_000, "{}", result.outcome.cpu_us);
                assert_eq!(result.outcome.signal, Some(9));
            });
        }

        #[test]
        fn cpu_time_includes_all_processes() {
            $with(|judge| async move {
                // The first process itself uses almost no CPU time.
                let source = "for (1..3) { fork or do { 1 while 1 } } sleep 600";
                let mut task = common::task(common::perl(), source);
                task.spec.limits.cpu_ms = 600;
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::TimeLimit, "{result:?}");
                assert!(result.outcome.cpu_us >= 550_000, "{}", result.outcome.cpu_us);
            });
        }

        #[test]
        fn endless_sleep_is_time_limit() {
            $with(|judge| async move {
                let mut task = common::task(common::perl(), "$SIG{TERM} = 'IGNORE'; sleep 600");
                task.spec.limits.wall_ms = 300;
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::TimeLimit, "{result:?}");
                assert!(result.outcome.message.unwrap().contains("300 ms of wall-clock"));
                assert!(result.outcome.wall_us >= 300_000);
            });
        }

        #[test]
        fn excess_memory_is_memory_limit() {
            $with(|judge| async move {
                let source = "$x = 'x' x (300 << 20); sleep 600";
                let mut task = common::task(common::perl(), source);
                task.spec.limits.memory_kb = 64 << 10;
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::MemoryLimit, "{result:?}");
                assert!(result.outcome.message.unwrap().contains("65536 KiB"));
                assert!(result.outcome.memory_kb > 20 << 10, "{}", result.outcome.memory_kb);
                // The next job is not affected.
                let mut task = common::task(common::bash(), "echo on");
                task.spec.limits.memory_kb = 64 << 10;
                common::assert_prints(&common::run(&judge, task).await, b"on\n");
            });
        }

        #[test]
        fn excess_output_is_dropped() {
            $with(|judge| async move {
                let source = "print 'a' x 20_000; print STDERR 'b' x 10_240; exit 3";
                let mut task = common::task(common::perl(), source);
                task.spec.limits.output_kb = 10;
                let (result, chunks) = common::run_watched(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::RuntimeError, "{result:?}");
                assert_eq!(result.outcome.exit_code, Some(3));
                assert_eq!(result.output.stdout, vec![b'a'; 10_240]);
                assert_eq!(result.output.stderr, vec![b'b'; 10_240]);
                assert!(result.output.stdout_truncated);
                assert!(!result.output.stderr_truncated);
                let sent: usize = chunks.iter().map(|chunk| chunk.data.len()).sum();
                assert_eq!(sent, 20_480);
            });
        }

        #[test]
        fn endless_output_is_output_limit() {
            $with(|judge| async move {
                for stream in ["STDOUT", "STDERR"] {
                    let source = format!("while (1) {{ print {stream} 'y' x 65536 }}");
                    let mut task = common::task(common::perl(), source);
                    task.spec.limits.output_kb = 64;
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, Verdict::OutputLimit, "{result:?}");
                    let kept = result.output.stdout.len() + result.output.stderr.len();
                    assert_eq!(kept, 64 << 10);
                }
            });
        }

        #[test]
        fn program_is_compiled_and_run() {
            $with(|judge| async move {
                let source = "#include <stdio.h>\nint main(void) { puts(\"hello\"); return 0; }\n";
                let result = common::run(&judge, common::task(common::c(), source)).await;
                common::assert_prints(&result, b"hello\n");
                let compile = result.output.compile.unwrap();
                assert_eq!(compile.exit_code, Some(0));
                assert!(compile.cpu_us > 0 && compile.memory_kb > 1000);
            });
        }

        #[test]
        fn invalid_source_is_compile_error() {
            $with(|judge| async move {
                let result = common::run(&judge, common::task(common::c(), "int main(")).await;
                assert_eq!(result.outcome.verdict, Verdict::CompileError, "{result:?}");
                assert_eq!(result.outcome.exit_code, None);
                assert!(result.output.stdout.is_empty());
                let compile = result.output.compile.unwrap();
                assert_eq!(compile.exit_code, Some(1));
                assert!(String::from_utf8_lossy(&compile.stderr).contains("error"));
            });
        }

        #[test]
        fn compiler_timeout_is_compile_error() {
            $with(|judge| async move {
                let mut language =
                    common::language("slow", Some(&["sleep", "600"]), &["./program"]);
                language.compile_limits.wall_ms = 200;
                let result = common::run(&judge, common::task(language, "")).await;
                assert_eq!(result.outcome.verdict, Verdict::CompileError, "{result:?}");
                assert!(result.outcome.message.unwrap().contains("200 ms of wall-clock"));
            });
        }

        #[test]
        fn compiler_processes_end_before_program_starts() {
            $with(|judge| async move {
                let compile = "setsid sleep 600 & echo $! > pid; echo compiled";
                let language: Language = common::language(
                    "sneaky",
                    Some(&["bash", "-c", compile]),
                    &["bash", "{source}"],
                );
                let source = "read pid < pid; [ -d /proc/$pid ] && echo alive || echo gone";
                let result = common::run(&judge, common::task(language, source)).await;
                common::assert_prints(&result, b"gone\n");
                assert_eq!(result.output.compile.unwrap().stdout, &b"compiled\n"[..]);
            });
        }

        #[test]
        fn missing_program_is_reported() {
            $with(|judge| async move {
                let language = common::language("none", None, &["no-such-program", "{source}"]);
                let result = common::run(&judge, common::task(language, "")).await;
                assert_eq!(result.outcome.verdict, Verdict::InternalError);
                let message = result.outcome.message.unwrap();
                assert!(message.contains("no-such-program"), "{message}");
                // If the missing program should have been part of the job, the job is at fault.
                let language = common::language("none", None, &["./program"]);
                let result = common::run(&judge, common::task(language, "")).await;
                assert_eq!(result.outcome.verdict, Verdict::RuntimeError);
                assert!(result.outcome.message.unwrap().contains("./program"));
            });
        }

        #[test]
        fn names_that_lead_out_of_the_box_are_refused() {
            $with(|judge| async move {
                for name in ["../out", "/etc/out", "a/../../out", ""] {
                    let mut task = common::task(common::bash(), "echo ran");
                    task.spec.files.push(SourceFile {
                        name: name.into(),
                        content: "".into(), executable: false });
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, Verdict::RuntimeError, "{result:?}");
                    assert!(result.outcome.message.unwrap().contains("name"));
                    assert!(result.output.stdout.is_empty());
                }
            });
        }

        #[test]
        fn fork_bomb_is_limited_and_removed() {
            $with(|judge| async move {
                // At most 200 processes are created, and they end by themselves. The test is
                // therefore harmless even if the limit does not work.
                let source = "for (1..200) { my $p = fork; \
                              if (!defined $p) { print \"refused\\n\"; exit 9 } \
                              if (!$p) { setpgrp(0, 0); sleep 30; exit 0 } } sleep 30";
                let mut task = common::task(common::perl(), source);
                task.spec.limits.processes = 20;
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::RuntimeError, "{result:?}");
                let refused = result.output.stdout == &b"refused\n"[..];
                let stopped = result.outcome.message.is_some_and(|m| m.contains("20 processes"));
                assert!(refused || stopped);
                let next = common::run(&judge, common::task(common::bash(), "echo on")).await;
                common::assert_prints(&next, b"on\n");
            });
        }

        #[test]
        fn leftovers_of_job_are_removed() {
            $with(|judge| async move {
                let source = "use POSIX; $| = 1;\
                    mkdir 'd'; mkdir 'd/e'; chmod 0, 'd/e'; chmod 0500, 'd'; symlink '/', 'root';\
                    if (!fork) { POSIX::setsid(); if (!fork) { POSIX::setsid(); $SIG{$_} = 'IGNORE' for keys %SIG;\
                      print \"$$ \", (POSIX::uname())[1], \":$ENV{HOME}\\n\"; open P, '>', \"$ENV{TMPDIR}/left\"; print P 'left'; close P;\
                      while (1) { open F, '>', \"again$$\"; close F; } } exit 0 }\
                    wait; sleep 1 until -e \"$ENV{TMPDIR}/left\"; exit 0";
                let result = common::run(&judge, common::task(common::perl(), source)).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
                let printed = String::from_utf8(result.output.stdout.to_vec()).unwrap();
                let (pid, sandbox) = printed.trim().split_once(' ').unwrap();
                let probe = format!(
                    "echo $(uname -n):$HOME; ls -A; ls -A $TMPDIR; [ -d /proc/{pid} ] && echo alive; exit 0"
                );
                // An earlier job could get another sandbox, with the same name and process ids.
                common::sandboxes(&judge, |counts| counts["busy"] == 0).await;
                let next = common::run(&judge, common::task(common::bash(), probe)).await;
                common::assert_prints(&next, format!("{sandbox}\nmain\n").as_bytes());
                assert_eq!(judge.sandboxes()["discarded"], 0);
            });
        }

        #[test]
        fn large_source_and_stdin_arrive() {
            $with(|judge| async move {
                let source = format!(
                    "import sys; s = '{}'; print(len(s), len(sys.stdin.read()))",
                    "x".repeat(1 << 20)
                );
                let mut task = common::task(common::python(), source);
                task.spec.stdin = vec![b'y'; 1 << 20].into();
                common::assert_prints(&common::run(&judge, task).await, b"1048576 1048576\n");
            });
        }

        #[test]
        fn unread_stdin_does_not_block_output() {
            $with(|judge| async move {
                let source = "print 'a' x 5_000_000; print STDERR 'b' x 5_000_000;";
                let mut task = common::task(common::perl(), source);
                task.spec.stdin = vec![b'y'; 1 << 20].into();
                task.spec.limits.output_kb = 5000;
                let (result, chunks) = common::run_watched(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{:?}", result.outcome);
                assert_eq!(result.output.stdout.len(), 5_000_000);
                assert_eq!(result.output.stderr.len(), 5_000_000);
                let mut streams = [Vec::new(), Vec::new()];
                for chunk in chunks {
                    let stream = &mut streams[usize::from(chunk.stream == Stream::Stderr)];
                    assert_eq!(chunk.offset, stream.len() as u64);
                    stream.extend_from_slice(&chunk.data);
                }
                assert!(streams[0] == result.output.stdout && streams[1] == result.output.stderr);
            });
        }

        #[test]
        fn cancelled_job_ends() {
            $with(|judge| async move {
                let (streams, mut chunks) = common::followed();
                let cancel = CancellationToken::new();
                let task = common::task(common::bash(), "echo started; sleep 600");
                let job = judge.execute(common::with_work(task), streams, cancel.clone());
                let stop = async {
                    let chunk = common::next_output(&mut chunks).await.expect("the program prints");
                    assert_eq!(chunk.data, &b"started\n"[..]);
                    cancel.cancel();
                };
                let (result, ()) = tokio::time::timeout(common::TIMEOUT, async {
                    tokio::join!(job, stop)
                })
                .await
                .unwrap();
                let result = result.unwrap();
                assert_eq!(result.outcome.verdict, Verdict::Cancelled, "{result:?}");
                assert_eq!(result.output.stdout, &b"started\n"[..]);
                // The sandbox survives the cancellation.
                let next = common::run(&judge, common::task(common::bash(), "echo on")).await;
                common::assert_prints(&next, b"on\n");
                assert_eq!(judge.sandboxes()["discarded"], 0);
            });
        }

        #[test]
        fn dropped_job_discards_its_sandbox() {
            $with(|judge| async move {
                let (streams, mut chunks) = common::followed();
                let task = common::task(common::bash(), "echo started; sleep 600");
                let handle = judge.clone();
                let job = tokio::spawn(async move {
                    handle.execute(common::with_work(task), streams, CancellationToken::new()).await
                });
                common::next_output(&mut chunks).await.expect("the program prints");
                job.abort();
                common::sandboxes(&judge, |counts| counts["discarded"] == 1).await;
                let next = common::run(&judge, common::task(common::bash(), "echo on")).await;
                common::assert_prints(&next, b"on\n");
            });
        }

        #[test]
        fn closing_output_does_not_end_job() {
            $with(|judge| async move {
                let source = "print 'x'; close STDOUT; close STDERR; close STDIN; select(undef, undef, undef, 0.1); exit 7";
                let result = common::run(&judge, common::task(common::perl(), source)).await;
                assert_eq!(result.outcome.exit_code, Some(7), "{result:?}");
                assert_eq!(result.output.stdout, &b"x"[..]);
            });
        }

        #[test]
        fn program_opens_its_own_streams() {
            $with(|judge| async move {
                let source = "cat /dev/stdin; echo out > /dev/stdout; echo err > /dev/stderr";
                let mut task = common::task(common::bash(), source);
                task.spec.stdin = "in\n".into();
                let result = common::run(&judge, task).await;
                common::assert_prints(&result, b"in\nout\n");
                assert_eq!(result.output.stderr, &b"err\n"[..]);
            });
        }

        #[test]
        fn output_is_binary_safe() {
            $with(|judge| async move {
                let source = "binmode STDOUT; print map { chr } 0..255";
                let result = common::run(&judge, common::task(common::perl(), source)).await;
                let all: Vec<u8> = (0..=255).collect();
                common::assert_prints(&result, &all);
            });
        }

        #[test]
        fn same_source_is_compiled_once() {
            $with(|judge| async move {
                // The program changes its own box. The next run must not notice.
                let source = "#include <stdio.h>\n#include <unistd.h>\n#warning first\n\
                    int main(void) { puts(access(\"spoilt\", F_OK) ? \"fresh\" : \"spoilt\");\
                    fclose(fopen(\"spoilt\", \"w\")); unlink(\"program\"); return 0; }\n";
                let first = common::run(&judge, common::task(common::c(), source)).await;
                common::assert_prints(&first, b"fresh\n");
                let compiled = first.output.compile.unwrap();
                assert!(!compiled.cached);
                let again = common::until_cached(&judge, common::task(common::c(), source)).await;
                common::assert_prints(&again, b"fresh\n");
                let cached = again.output.compile.unwrap();
                // The compiler's output is repeated.
                assert!(String::from_utf8_lossy(&cached.stderr).contains("first"));
                assert_eq!(cached.exit_code, Some(0));
                // Everything that the compile step depends on is part of the key.
                let other = source.replace("first", "second");
                let result = common::run(&judge, common::task(common::c(), other)).await;
                assert!(!result.output.compile.unwrap().cached);
                let mut language = common::c();
                language.env.insert("LANGUAGE".into(), "en".into());
                let result = common::run(&judge, common::task(language, source)).await;
                assert!(!result.output.compile.unwrap().cached);
                for args in [&["-DA", "-w"][..], &["-DA-w"], &[]] {
                    let mut task = common::task(common::c(), source);
                    task.spec.compile_args = args.iter().map(|arg| (*arg).to_owned()).collect();
                    let result = common::run(&judge, task).await;
                    common::assert_prints(&result, b"fresh\n");
                    let compile = result.output.compile.unwrap();
                    assert_eq!(compile.cached, args.is_empty(), "{args:?}");
                    let warned = String::from_utf8_lossy(&compile.stderr).contains("first");
                    assert_eq!(warned, !args.contains(&"-w"), "{args:?}");
                }
            });
        }

        #[test]
        fn large_artefact_is_cached() {
            $with(|judge| async move {
                // Larger than the data that the warden buffers for the node.
                let compile = "head -c 30000000 /dev/urandom > data; sha256sum data > sum";
                let language = common::language(
                    "large",
                    Some(&["bash", "-c", compile]),
                    &["sha256sum", "-c", "sum"],
                );
                let task = common::task(language, "");
                let result = common::run(&judge, task.clone()).await;
                common::assert_prints(&result, b"data: OK\n");
                let result = common::until_cached(&judge, task).await;
                common::assert_prints(&result, b"data: OK\n");
                assert_eq!(judge.sandboxes()["discarded"], 0);
            });
        }

        #[test]
        fn large_artefact_spares_memory_of_small_sandbox() {
            $with(|judge| async move {
                // If the warden held the archive in addition to the box, it would use more than a
                // third of the small sandbox's memory.
                let language = common::language(
                    "large",
                    Some(&["bash", "-c", "head -c 24M /dev/zero > data; echo compiled >&2"]),
                    &["bash", "-c", "wc -c < data"],
                );
                let mut task = common::task(language, "");
                common::until_cached(&judge, task.clone()).await;
                // The archive was transferred without a timeout, despite its size.
                assert_eq!(judge.sandboxes()["discarded.hung"], 0);
                task.spec.limits.memory_kb = 64 << 10;
                let result = common::run(&judge, task.clone()).await;
                common::assert_prints(&result, b"25165824\n");
                assert!(result.output.compile.unwrap().cached);
                task.spec.tests = common::cases(&[("", None), ("", None)]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
            });
        }

        #[test]
        fn compile_error_is_remembered_only_briefly() {
            $with(|judge| async move {
                let task = common::task(common::c(), "int main(");
                let first = common::run(&judge, task.clone()).await;
                assert_eq!(first.outcome.verdict, Verdict::CompileError);
                let began = std::time::Instant::now();
                loop {
                    let again = common::run(&judge, task.clone()).await;
                    assert_eq!(again.outcome, first.outcome);
                    if !again.output.compile.unwrap().cached {
                        break;
                    }
                    assert!(began.elapsed() < common::TIMEOUT, "it is never compiled again");
                    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
                }
            });
        }

        #[test]
        fn test_cases_share_compilation_but_no_state() {
            $with(|judge| async move {
                // Each case finds the box as the compiler left it, without any changes by earlier
                // cases.
                let compile = "echo compiled >> log; mkdir d; echo kept > d/data; ln -s d/data link";
                let language = common::language(
                    "cases",
                    Some(&["bash", "-c", compile]),
                    &["bash", "{source}"],
                );
                let source = "read line; cat log link; ls -A . $TMPDIR | tr '\\n' ' '; echo; echo \"$line\";\
                    (setsid sleep 600 &); echo spoilt > d/data; echo more >> log; echo x > $TMPDIR/x; exit $line";
                let mut task = common::task(language, source);
                task.spec.tests = common::cases(&[("0", None), ("3", None), ("0", Some("no")), ("0", None)]);
                let result = common::run(&judge, task.clone()).await;
                let tests = &result.output.tests;
                assert_eq!(tests.len(), 4, "{result:?}");
                let verdicts: Vec<_> = tests.iter().map(|test| test.outcome.verdict).collect();
                let expected = [
                    Verdict::Accepted,
                    Verdict::RuntimeError,
                    Verdict::WrongAnswer,
                    Verdict::Accepted,
                ];
                assert_eq!(verdicts, expected, "{result:?}");
                assert_eq!(tests[1].outcome.exit_code, Some(3));
                assert_eq!(tests[0].stdout, tests[3].stdout);
                let text = String::from_utf8_lossy(&tests[0].stdout);
                assert!(text.starts_with("compiled\nkept\n"), "{text}");
                assert_eq!(text.matches("compiled").count(), 1);
                // The job's outcome is that of the first case that was not accepted, with the
                // highest resource usage of any case.
                assert_eq!(result.outcome.verdict, Verdict::RuntimeError);
                assert_eq!(result.outcome.exit_code, Some(3));
                assert_eq!(result.outcome.message.as_deref(), Some("test 2 of 4: exit code 3"));
                let most = tests.iter().map(|test| test.outcome.wall_us).max();
                assert_eq!(Some(result.outcome.wall_us), most);
                task.spec.stop_on_failure = true;
                let result = common::run(&judge, task).await;
                assert_eq!(result.output.tests.len(), 2, "{result:?}");
                assert_eq!(judge.sandboxes()["discarded"], 0);
                let next = common::run(&judge, common::task(common::bash(), "ls -A . $TMPDIR | wc -l")).await;
                assert_eq!(next.outcome.verdict, Verdict::Accepted);
            });
        }

        #[test]
        fn compiler_files_outside_box_are_removed() {
            $with(|judge| async move {
                let language = common::language(
                    "odd",
                    Some(&["bash", "-c", "echo x > $TMPDIR/left; echo y > kept"]),
                    &["bash", "-c", "ls $TMPDIR; cat kept"],
                );
                let mut task = common::task(language, "");
                task.spec.tests = common::cases(&[("", Some("y\n")), ("", Some("y\n"))]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
            });
        }

        #[test]
        fn expected_output_never_enters_sandbox() {
            $with(|judge| async move {
                let source = "import os, sys\n\
                    n = int(input())\n\
                    if n == 9:\n    print(open(sys.argv[0]).read().count('secret'), 'secret' in str(os.environ))\n\
                    else:\n    print(n * n)\n";
                let mut task = common::task(common::python(), source);
                task.spec.tests = common::cases(&[
                    ("2", Some("4\n")),
                    ("3", Some("9  \n\n")),
                    ("9", Some("secret")),
                    ("4", Some("17")),
                ]);
                let result = common::run(&judge, task.clone()).await;
                let verdicts: Vec<_> =
                    result.output.tests.iter().map(|test| test.outcome.verdict).collect();
                use Verdict::{Accepted, WrongAnswer};
                assert_eq!(verdicts, [Accepted, Accepted, WrongAnswer, WrongAnswer], "{result:?}");
                // The program's source contains the word twice, and it occurs nowhere else.
                assert_eq!(result.output.tests[2].stdout, &b"2 False\n"[..]);
                assert_eq!(result.outcome.verdict, WrongAnswer);
                task.spec.tests.truncate(2);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Accepted, "{result:?}");
                assert_eq!(result.outcome.message, None);
                assert_eq!(result.outcome.exit_code, Some(0));
            });
        }

        #[test]
        fn out_of_memory_case_does_not_end_other_cases() {
            $with(|judge| async move {
                let source = "#include <stdio.h>\n#include <stdlib.h>\n#include <string.h>\n#include <unistd.h>\n\
                    int main(void) { int n; if (scanf(\"%d\", &n) != 1) return 1;\
                    if (n) { size_t size = (size_t)n << 20; char *p = malloc(size); memset(p, 1, size); sleep(60); }\
                    puts(\"ok\"); return 0; }\n";
                let mut task = common::task(common::c(), source);
                task.spec.limits.memory_kb = 64 << 10;
                task.spec.tests =
                    common::cases(&[("0", Some("ok")), ("300", Some("ok")), ("0", Some("ok"))]);
                let result = common::run(&judge, task).await;
                let verdicts: Vec<_> =
                    result.output.tests.iter().map(|test| test.outcome.verdict).collect();
                use Verdict::{Accepted, MemoryLimit};
                assert_eq!(verdicts, [Accepted, MemoryLimit, Accepted], "{result:?}");
                assert_eq!(result.outcome.verdict, MemoryLimit);
            });
        }

        #[test]
        fn compile_error_has_no_test_results() {
            $with(|judge| async move {
                let mut task = common::task(common::c(), "int main(");
                task.spec.tests = common::cases(&[("", None), ("", None)]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::CompileError, "{result:?}");
                assert!(result.output.tests.is_empty());
                assert!(!result.output.compile.unwrap().stderr.is_empty());
            });
        }

        #[test]
        fn box_too_large_for_further_cases_is_compile_error() {
            $with(|judge| async move {
                let language = common::language(
                    "fifo",
                    Some(&["mkfifo", "pipe"]),
                    &["bash", "{source}"],
                );
                let mut task = common::task(language, "echo on");
                // A single run does not need an archive of the box.
                common::assert_prints(&common::run(&judge, task.clone()).await, b"on\n");
                task.spec.tests = common::cases(&[("", None), ("", None)]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::CompileError, "{result:?}");
                assert!(result.outcome.message.unwrap().contains("pipe"));
            });
        }

        #[test]
        fn interactive_program_receives_stdin_and_signals() {
            $with(|judge| async move {
                let (mut streams, mut chunks) = common::followed();
                let (to_stdin, stdin) = mpsc::channel(4);
                let (to_signals, signals) = mpsc::channel(4);
                // For a signal just before a read, Python would run a handler only after that read.
                let source = "import signal, sys\n\
                    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])\n\
                    for line in sys.stdin:\n    print('got', line.strip(), flush=True)\n\
                    \x20   if line == 'second\\n': print('signal %d' % signal.sigwait([signal.SIGUSR1]), flush=True)\n\
                    print('end')\n";
                let mut task = common::task(common::python(), source);
                task.spec.stdin = "first\n".into();
                let interaction = quorun_sandbox::Interaction {
                    stdin,
                    signals,
                    sizes: common::no_size(),
                };
                streams.interaction = Some(interaction);
                let job = judge.execute(common::with_work(task), streams, CancellationToken::new());
                let talk = async {
                    let mut seen = String::new();
                    // Each input is sent only after the previous one was answered.
                    for (answer, stdin, signal) in [
                        ("got first\n", Some("second\n"), None),
                        ("got second\n", None, Some(10)),
                        ("signal 10\n", Some("third\n"), None),
                    ] {
                        while !seen.ends_with(answer) {
                            let chunk = common::next_output(&mut chunks).await.expect("an answer");
                            seen.push_str(std::str::from_utf8(&chunk.data).unwrap());
                        }
                        if let Some(text) = stdin {
                            to_stdin.send(Bytes::from(text)).await.unwrap();
                        }
                        if let Some(signal) = signal {
                            to_signals.send(signal).await.unwrap();
                        }
                    }
                    // Closing the channel closes stdin.
                    drop(to_stdin);
                    while common::next_output(&mut chunks).await.is_some() {}
                };
                let (result, ()) = tokio::time::timeout(common::TIMEOUT, async {
                    tokio::join!(job, talk)
                })
                .await
                .unwrap();
                common::assert_prints(
                    &result.unwrap(),
                    b"got first\ngot second\nsignal 10\ngot third\nend\n",
                );
            });
        }

        #[test]
        fn unread_interactive_stdin_blocks_writer() {
            $with(|judge| async move {
                let (mut streams, mut chunks) = common::followed();
                let (to_stdin, stdin) = mpsc::channel(1);
                let (to_signals, signals) = mpsc::channel(1);
                let task = common::task(common::perl(), "$| = 1; print 'on'; sleep 600");
                let interaction = quorun_sandbox::Interaction {
                    stdin,
                    signals,
                    sizes: common::no_size(),
                };
                streams.interaction = Some(interaction);
                let job = judge.execute(common::with_work(task), streams, CancellationToken::new());
                let talk = async {
                    common::next_output(&mut chunks).await.expect("it runs");
                    // Sends more than may be in transit, until the writer is blocked. A signal
                    // still reaches the program.
                    let piece = Bytes::from(vec![b'x'; 64 << 10]);
                    let mut sent = 0;
                    while let Ok(Ok(())) = tokio::time::timeout(
                        std::time::Duration::from_millis(500),
                        to_stdin.send(piece.clone()),
                    )
                    .await
                    {
                        sent += piece.len();
                        assert!(sent < 4 << 20, "nobody waits");
                    }
                    to_signals.send(15).await.unwrap();
                    while common::next_output(&mut chunks).await.is_some() {}
                };
                let (result, ()) = tokio::time::timeout(common::TIMEOUT, async {
                    tokio::join!(job, talk)
                })
                .await
                .unwrap();
                assert_eq!(result.unwrap().outcome.signal, Some(15));
            });
        }

        #[test]
        fn test_case_is_reported_when_it_ends() {
            $with(|judge| async move {
                let mut task = common::task(common::python(), "import sys\nprint(1)\nsys.exit(int(input()))");
                task.spec.tests = ["0", "3", "0"]
                    .map(|stdin| quorun_model::job::TestCase {
                        stdin: stdin.into(),
                        expected: (stdin == "0").then(|| "nothing".into()),
                        name: Some(format!("exits with {stdin}")),
                        hidden: true,
                        ..Default::default()
                    })
                    .to_vec();
                let (streams, mut reader) = common::followed();
                let result = judge
                    .execute(common::with_work(task), streams, CancellationToken::new())
                    .await
                    .unwrap();
                let mut received = Vec::new();
                while let Some(LogChunk::Case(case)) = reader.next().await {
                    assert_eq!(case.index as usize, received.len());
                    received.push(case.result);
                }
                let mut tests = result.output.tests;
                assert!(tests.iter().any(|test| !test.stdout.is_empty()));
                for test in &mut tests {
                    // The output is not included in the reports.
                    test.stdout.clear();
                    test.stderr.clear();
                }
                assert_eq!(received, tests);
                assert_eq!(received[1].outcome.exit_code, Some(3));
                let verdict = quorun_model::job::Verdict::WrongAnswer;
                assert_eq!(received[0].outcome.verdict, verdict);
                assert_eq!(received.len(), 3);
            });
        }

        #[test]
        fn terminal_is_limited_to_its_job() {
            $with(|judge| async move {
                // It reads first, because the terminal's echo could split a line of its output.
                let source = "import os, sys\n\
                    for line in sys.stdin:\n    print('got', line.strip())\n\
                    print([os.isatty(n) for n in range(3)])\n\
                    try:\n    size = os.get_terminal_size()\n    print(size.lines, size.columns)\n\
                    \x20   open('/dev/tty', 'w').write('named\\n')\n\
                    except OSError:\n    print('none')\n";
                let size = |rows, columns| quorun_model::job::Terminal { rows, columns };
                let (mut streams, mut chunks) = common::followed();
                let (to_stdin, stdin) = mpsc::channel(4);
                let (_to_signals, signals) = mpsc::channel(4);
                let (_to_sizes, sizes) = tokio::sync::watch::channel(size(1, 1));
                let interaction = quorun_sandbox::Interaction {
                    stdin,
                    signals,
                    sizes,
                };
                let mut task = common::task(common::python(), source);
                task.spec.terminal = Some(size(12, 34));
                streams.interaction = Some(interaction);
                let job = judge.execute(common::with_work(task), streams, CancellationToken::new());
                let talk = async {
                    to_stdin.send(Bytes::from("typed\n")).await.unwrap();
                    drop(to_stdin);
                    while common::next_output(&mut chunks).await.is_some() {}
                };
                let (result, ()) = tokio::time::timeout(common::TIMEOUT, async {
                    tokio::join!(job, talk)
                })
                .await
                .unwrap();
                let result = result.unwrap();
                let printed = String::from_utf8_lossy(&result.output.stdout);
                let named = quorun_harness::by_kernel("named\r\n", "none\r\n");
                for line in ["[True, True, True]\r\n", "12 34\r\n", named, "typed\r\n", "got typed\r\n"] {
                    assert!(printed.contains(line), "{line:?} in {printed:?} {:?}", result.outcome);
                }
                assert!(result.output.stderr.is_empty(), "{result:?}");
                assert_eq!(result.outcome.exit_code, Some(0));
                let plain = common::task(common::python(), source);
                let result = judge.execute(common::with_work(plain), JobStreams::default(), CancellationToken::new()).await;
                common::assert_prints(&result.unwrap(), b"[False, False, False]\nnone\n");
            });
        }

        #[test]
        fn open_files_are_limited() {
            $with(|judge| async move {
                let source = "while (open my $file, '<', '/dev/null') { push @files, $file } \
                              print fileno $files[-1], \" $!\"";
                let mut task = common::task(common::perl(), source);
                task.spec.limits.open_files = 40;
                let result = common::run(&judge, task).await;
                common::assert_prints(&result, b"39 Too many open files");
            });
        }

        #[test]
        fn file_size_is_limited() {
            $with(|judge| async move {
                let run = async |source: &str| {
                    let mut task = common::task(common::perl(), source.to_owned());
                    task.spec.limits.file_kb = Some(100);
                    common::run(&judge, task).await
                };
                let fits = "open F, '>', 'f'; syswrite F, 'x' x 102_400; print -s 'f';";
                common::assert_prints(&run(fits).await, b"102400");
                // One more byte fails. The limit also applies to files with holes and to files in
                // other directories.
                for more in [
                    "syswrite F, 'y'",
                    "truncate F, 1 << 40",
                    "open G, '>', \"$ENV{TMPDIR}/g\"; seek G, 102_400, 0; syswrite G, 'z'",
                ] {
                    let result = run(&format!("{fits} {more}; exit 7")).await;
                    assert_eq!(result.outcome.verdict, Verdict::RuntimeError, "{more}: {result:?}");
                    assert_eq!(result.outcome.signal, Some(25), "{more}: {result:?}");
                    assert!(result.outcome.message.unwrap().contains("SIGXFSZ"));
                    let ignored = format!("$SIG{{XFSZ}} = 'IGNORE'; {fits} {more} or print \" $!\"");
                    common::assert_prints(&run(&ignored).await, b"102400 File too large");
                }
                // The program's limit does not apply to its compiler.
                let mut task = common::task(common::c(), "int main(void) { return 0; }");
                task.spec.limits.file_kb = Some(1);
                common::assert_prints(&common::run(&judge, task).await, b"");
            });
        }

        #[test]
        fn stack_limit_is_applied() {
            $with(|judge| async move {
                let source = "#include <stdio.h>\n#include <string.h>\n\
                    static int down(int depth) {\n\
                      char frame[1024]; memset(frame, depth, sizeof frame);\n\
                      return depth == 0 ? 0 : down(depth - 1) + (frame[depth % 1024] == (char)depth);\n\
                    }\n\
                    int main(void) { printf(\"%d\\n\", down(8192)); return 0; }\n";
                let run = async |stack_kb| {
                    let mut task = common::task(common::c(), source);
                    task.spec.limits.stack_kb = stack_kb;
                    common::run(&judge, task).await
                };
                let small = run(4 << 10).await;
                assert_eq!(small.outcome.verdict, Verdict::RuntimeError, "{small:?}");
                assert_eq!((small.outcome.exit_code, small.outcome.signal), (None, Some(11)));
                assert!(small.outcome.message.unwrap().contains("SIGSEGV"));
                common::assert_prints(&run(16 << 10).await, b"8192\n");
            });
        }

        #[test]
        fn process_limit_is_exact() {
            $with(|judge| async move {
                // The allowed number of processes lives for 0.3 s, so that they can be counted from
                // outside while all of them exist. A larger number waits to be ended.
                let processes = "my $most = shift; pipe R, W; \
                    for (2..$most) { my $p = fork; if (!defined $p) { print 'refused'; exit 9 } \
                      if (!$p) { close W; <R>; exit } } \
                    select undef, undef, undef, $most > 10 ? 60 : 0.3; print 'all'";
                let threads = "import sys, threading, time\n\
                    most = int(sys.argv[1])\ndone = threading.Event()\n\
                    try:\n  for n in range(1, most): threading.Thread(target=done.wait).start()\n\
                    except RuntimeError: print('refused', end='', flush=True); done.set(); sys.exit(9)\n\
                    time.sleep(60 if most > 10 else 0.3)\nprint('all', end='')\ndone.set()\n";
                for (language, source) in [(common::perl(), processes), (common::python(), threads)] {
                    let run = async |number: u32| {
                        let mut task = common::task(language.clone(), source);
                        task.spec.limits.processes = 10;
                        task.spec.args = vec![number.to_string()];
                        common::run(&judge, task).await
                    };
                    common::assert_prints(&run(10).await, b"all");
                    let result = run(11).await;
                    assert_eq!(result.outcome.verdict, Verdict::RuntimeError, "{result:?}");
                    let refused = result.output.stdout == &b"refused"[..]
                        && result.outcome.exit_code == Some(9);
                    let stopped = result.outcome.message.as_ref().is_some_and(|m| m.contains("10 processes"));
                    assert!(refused || stopped, "{result:?}");
                }
            });
        }
    };
}
