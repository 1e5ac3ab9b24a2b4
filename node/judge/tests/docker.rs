//! Runs jobs in containers of a real engine.

use std::sync::{Arc, Mutex};

use quorun_judge::Judge;
use quorun_model::Executor;
use quorun_sandbox::Health;

use crate::common;
use crate::common::docker::{
    containers, docker, own_engine, require_docker, rerun_with_engine, static_image, with_options,
};

fn with<F>(test: impl FnOnce(Judge) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    with_options(|_| {}, test);
}

suite!(with);
judging!(with);
mod contest {
    contest!(super::with);
}
files!(with);
mod network {
    use quorun_model::job::Verdict;

    use super::common;

    network!(super::with);

    #[test]
    fn internet_sockets_are_limited() {
        super::with(|judge| async move {
            // No process has too many.
            let source = "for child in range(5):\n\
                \x20 if not os.fork(): break\n\
                held = [socket.socket() for _ in range(250)]\n\
                for one in held: one.listen()\n\
                __import__('time').sleep(60)\n";
            let result = common::run(&judge, connected(source, echo().0)).await;
            assert_eq!(result.outcome.verdict, Verdict::RuntimeError, "{result:?}");
            let message = result.outcome.message.unwrap();
            assert!(message.contains("1024 internet sockets"), "{message}");
        });
    }
}

#[test]
fn sandbox_has_minimal_permissions() {
    let labels = Arc::new(Mutex::new(None));
    let seen = labels.clone();
    with_options(
        move |options| *seen.lock().unwrap() = Some(options.labels.clone()),
        move |judge| async move {
            let labels = labels.lock().unwrap().clone().unwrap();
            common::sandboxes(&judge, |counts| counts["warm"] == 1).await;
            let id = containers(&labels).pop().unwrap();
            let field = |format: &str| docker(&["inspect", "--format", format, &id]);
            assert_eq!(field("{{.HostConfig.Privileged}}"), "false");
            assert_eq!(field("{{.HostConfig.NetworkMode}}"), "none");
            assert_eq!(field("{{.HostConfig.IpcMode}}"), "none");
            assert_eq!(field("{{.HostConfig.PidMode}}"), "");
            assert_eq!(field("{{.HostConfig.ReadonlyRootfs}}"), "true");
            assert_eq!(field("{{.HostConfig.CapDrop}}"), "[ALL]");
            assert_eq!(field("{{.HostConfig.CapAdd}}"), "[SETUID SETGID KILL]");
            assert_eq!(
                field("{{.HostConfig.SecurityOpt}}"),
                "[no-new-privileges:true]"
            );
            assert_eq!(field("{{.HostConfig.LogConfig.Type}}"), "none");
            assert_eq!(field("{{.HostConfig.RestartPolicy.Name}}"), "no");
            assert_eq!(field("{{.HostConfig.Binds}}"), "[]");
            assert_eq!(field("{{len .HostConfig.Devices}}"), "0");
            let mounts = field("{{range .Mounts}}{{.Type}} {{.Destination}} {{.RW}};{{end}}");
            // A node that is not root adds the directory of its sockets.
            let mounts = mounts.replace("bind /.quorun/private/node false;", "");
            assert_eq!(mounts, "volume /.quorun false;");
            assert_eq!(
                field("{{.HostConfig.Memory}}"),
                field("{{.HostConfig.MemorySwap}}")
            );
            assert_ne!(field("{{.HostConfig.PidsLimit}}"), "0");
            assert_ne!(field("{{.HostConfig.NanoCpus}}"), "0");
            assert_eq!(
                field("{{index .Config.Labels \"quorun.incarnation\"}}"),
                "7"
            );
        },
    );
}

#[test]
fn job_runs_unprivileged_as_separate_user() {
    with(|judge| async move {
        let source = "id -u; id -G; \
            grep -E '^(CapEff|CapPrm|CapInh|CapAmb|NoNewPrivs|Seccomp):' /proc/self/status | tr -d '\\t'; \
            cat /proc/self/oom_score_adj; ulimit -c; \
            cat /proc/1/environ >/dev/null 2>&1 && echo read; \
            ls /proc/1/fd >/dev/null 2>&1 && echo listed; \
            kill -9 1 2>/dev/null && echo killed; \
            touch /x /.quorun/x /etc/x 2>/dev/null && echo written; \
            ls /sys/class/net; exit 0";
        let result = common::run(&judge, common::task(common::bash(), source)).await;
        let text = String::from_utf8(result.output.stdout.to_vec()).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        let uid: u32 = lines[0].parse().unwrap();
        assert!(uid >= 10_000, "{text}");
        assert_eq!(lines[1], lines[0]);
        let expected = quorun_harness::by_kernel(
            "CapInh:0 CapPrm:0 CapEff:0 CapAmb:0 NoNewPrivs:1 Seccomp:2 1000 0 lo",
            "CapInh:0 CapPrm:0 CapEff:0 Seccomp:2 1000 0 read listed",
        );
        assert_eq!(
            lines[2..].join(" ").replace("0000000000000000", "0"),
            expected
        );
        let next = common::run(&judge, common::task(common::bash(), "id -u")).await;
        assert_ne!(next.output.stdout, format!("{uid}\n"));
    });
}

#[test]
fn terminal_is_isolated_and_removed() {
    with(|judge| async move {
        let source = "import fcntl, os, termios, time\n\
            def tries(what, call):\n  try:\n    call()\n    print(what, 'done', flush=True)\n\
            \x20 except OSError as error:\n    print(what, error.errno, flush=True)\n\
            tries('another', lambda: os.open('/dev/ptmx', os.O_RDWR))\n\
            tries('by name', lambda: os.open(os.ttyname(0), os.O_RDWR))\n\
            tries('own', lambda: os.open('/dev/tty', os.O_RDWR))\n\
            tries('settings', lambda: termios.tcsetattr(0, termios.TCSANOW, termios.tcgetattr(0)))\n\
            try:\n  fcntl.ioctl(0, termios.TIOCSTI, b'x')\nexcept OSError:\n  pass\n\
            if os.fork() == 0:\n  os.setsid()\n  time.sleep(600)\n";
        let (mut streams, mut chunks) = common::followed();
        let (_to_stdin, stdin) = mpsc::channel(1);
        let (_to_signals, signals) = mpsc::channel(1);
        let interaction = quorun_sandbox::Interaction {
            stdin,
            signals,
            sizes: common::no_size(),
        };
        let mut task = common::task(common::python(), source);
        task.spec.terminal = Some(quorun_model::job::Terminal {
            rows: 24,
            columns: 80,
        });
        let reads = async { while common::next_output(&mut chunks).await.is_some() {} };
        streams.interaction = Some(interaction);
        let job = judge.execute(common::with_work(task), streams, CancellationToken::new());
        let (result, ()) = tokio::join!(job, reads);
        let result = result.unwrap();
        let printed = String::from_utf8_lossy(&result.output.stdout);
        for line in [
            "another 13\r\n",
            "by name 13\r\n",
            quorun_harness::by_kernel("own done\r\n", "own 5\r\n"),
            "settings done\r\n",
        ] {
            assert!(printed.contains(line), "{line:?} in {printed:?}");
        }
        // The background process that kept the terminal open did not prolong the run.
        assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
        let source = "ls /dev/pts; ls /proc/*/exe 2>/dev/null | grep -c python; tty; exit 0";
        let next = common::run(&judge, common::task(common::bash(), source)).await;
        common::assert_prints(&next, b"ptmx\n0\nnot a tty\n");
    });
}

#[test]
fn process_pools_work_and_are_removed() {
    with(|judge| async move {
        let source = "import concurrent.futures, multiprocessing, os\n\
            from multiprocessing.shared_memory import SharedMemory\n\
            with concurrent.futures.ProcessPoolExecutor(2) as pool:\n  one = list(pool.map(abs, [-1, -2]))\n\
            queue = multiprocessing.Queue()\nqueue.put(3)\n\
            left = SharedMemory(create=True, size=100, name='left')\nleft.buf[0] = 1\n\
            print(one, queue.get(), os.path.exists('/dev/shm/left'), flush=True)\nos._exit(0)\n";
        let result = common::run(&judge, common::task(common::python(), source)).await;
        common::assert_prints(&result, b"[1, 2] 3 True\n");
        let next = common::run(&judge, common::task(common::bash(), "ls -A /dev/shm")).await;
        common::assert_prints(&next, b"");
        assert_eq!(judge.sandboxes()["discarded"], 0);
    });
}

#[test]
fn socket_buffers_are_released() {
    with(|judge| async move {
        // Two sockets, each in flight over the other, with files that use almost two thirds of the
        // memory. No process needs to hold any of them.
        let source = "import array, os, socket\n\
            ends = socket.socketpair()\nfiles = [os.memfd_create('x') for _ in range(2)]\n\
            for file in files:\n  for _ in range(80): os.write(file, bytes(1 << 20))\n\
            for end in ends: end.sendmsg([b'x'], [(socket.SOL_SOCKET, socket.SCM_RIGHTS,\n  \
              array.array('i', files + [one.fileno() for one in ends]))])\n\
            print('in flight')\n";
        for _ in 0..6 {
            let result = common::run(&judge, common::task(common::python(), source)).await;
            common::assert_prints(&result, b"in flight\n");
        }
        // gVisor never collects such sockets, so their sandboxes are replaced.
        assert_eq!(
            judge.sandboxes()["discarded"] > 0,
            quorun_harness::is_gvisor()
        );
    });
}

#[test]
fn files_in_flight_on_sockets_are_released() {
    with(|judge| async move {
        // A deleted file that uses most of the directory's capacity, in flight over a socket that is
        // itself in flight over the same connection.
        let source = "import array, os, socket\n\
            ends = socket.socketpair()\nfile = os.open('x', os.O_RDWR | os.O_CREAT)\n\
            for _ in range(40): os.write(file, bytes(1 << 20))\n\
            os.unlink('x')\nends[0].sendmsg([b'x'], [(socket.SOL_SOCKET, socket.SCM_RIGHTS,\n  \
              array.array('i', [file] + [one.fileno() for one in ends]))])\n\
            print('in flight')\n";
        // The next job checks the free space at once, possibly before the kernel has collected such
        // files by itself.
        let probe = "stat -f -c '%f %d' . /tmp /dev/shm";
        let free = common::run(&judge, common::task(common::bash(), probe)).await;
        for _ in 0..6 {
            let result = common::run(&judge, common::task(common::python(), source)).await;
            common::assert_prints(&result, b"in flight\n");
            let next = common::run(&judge, common::task(common::bash(), probe)).await;
            common::assert_prints(&next, &free.output.stdout);
        }
        // gVisor never collects such sockets, so their sandboxes are replaced.
        assert_eq!(
            judge.sandboxes()["discarded"] > 0,
            quorun_harness::is_gvisor()
        );
    });
}

#[test]
fn image_health_check_is_disabled() {
    let image = format!("quorun-test-env:{}", std::process::id());
    let name = image.clone();
    let labels = Arc::new(Mutex::new(None));
    let seen = labels.clone();
    with_options(
        move |options| {
            let id = docker(&["create", "--network=none", common::IMAGE, "true"]);
            let changes = [
                "ENV TOOL_HOME=/opt/tool LANG=C HOME=/root TMPDIR=/elsewhere OWN=image",
                "HEALTHCHECK --interval=1s CMD true",
            ];
            let mut commit = vec!["commit"];
            commit.extend(changes.iter().flat_map(|change| ["--change", change]));
            docker(&[&commit[..], &[&id, &name]].concat());
            docker(&["rm", &id]);
            options.images = vec![(name, options.images[0].1)];
            *seen.lock().unwrap() = Some(options.labels.clone());
        },
        {
            let image = image.clone();
            move |judge| async move {
                let mut language = common::bash();
                language.image = image;
                language.env = [("OWN".to_owned(), "language".to_owned())].into();
                let source = "env | grep -vE '^(PATH|PWD|SHLVL|_)=' | sort";
                let result = common::run(&judge, common::task(language, source)).await;
                let expected = b"HOME=/box\nLANG=C\nLOGNAME=quorun\nOWN=language\nTMPDIR=/tmp\n\
                    TOOL_HOME=/opt/tool\nUSER=quorun\n";
                common::assert_prints(&result, expected);
                let labels = labels.lock().unwrap().clone().unwrap();
                let id = containers(&labels).pop().unwrap();
                let check = docker(&["inspect", "--format", "{{.Config.Healthcheck.Test}}", &id]);
                assert_eq!(check, "[NONE]");
            }
        },
    );
    docker(&["rmi", &image]);
}

#[test]
fn full_directories_do_not_break_sandbox() {
    with(|judge| async move {
        let source = "cat /dev/zero > a; cat /dev/zero > $TMPDIR/b; cat /dev/zero > $TMPDIR/c; \
                      [ -s a ] && [ -s $TMPDIR/b ] && exit 5";
        let result = common::run(&judge, common::task(common::bash(), source)).await;
        assert_eq!(result.outcome.exit_code, Some(5), "{result:?}");
        let next = common::run(&judge, common::task(common::bash(), "ls -A . $TMPDIR")).await;
        common::assert_prints(&next, b".:\nmain\n\n/tmp:\n");
    });
}

#[test]
fn externally_removed_sandbox_is_replaced() {
    let labels = Arc::new(Mutex::new(None));
    let seen = labels.clone();
    with_options(
        move |options| *seen.lock().unwrap() = Some(options.labels.clone()),
        move |judge| async move {
            let labels = labels.lock().unwrap().clone().unwrap();
            common::sandboxes(&judge, |counts| counts["warm"] == 1).await;
            for id in containers(&labels) {
                docker(&["rm", "-f", &id]);
            }
            let result = common::run(&judge, common::task(common::bash(), "echo on")).await;
            common::assert_prints(&result, b"on\n");
        },
    );
}

#[test]
fn retried_job_does_not_repeat_output() {
    let labels = Arc::new(Mutex::new(None));
    let seen = labels.clone();
    with_options(
        move |options| *seen.lock().unwrap() = Some(options.labels.clone()),
        move |judge| async move {
            let labels = labels.lock().unwrap().clone().unwrap();
            let (streams, mut chunks) = common::followed();
            // Long enough for the sandbox to be removed in the meantime.
            let task = common::task(common::bash(), "echo started; sleep 5; echo ended");
            let job = judge.execute(common::with_work(task), streams, CancellationToken::new());
            let remove = async {
                let mut seen = common::next_output(&mut chunks)
                    .await
                    .unwrap()
                    .data
                    .to_vec();
                for id in containers(&labels) {
                    docker(&["rm", "-f", &id]);
                }
                while let Some(chunk) = common::next_output(&mut chunks).await {
                    assert_eq!(chunk.offset, seen.len() as u64);
                    seen.extend_from_slice(&chunk.data);
                }
                seen
            };
            let (result, seen) = tokio::join!(job, remove);
            common::assert_prints(&result.unwrap(), b"started\nended\n");
            assert_eq!(seen, b"started\nended\n");
            assert!(judge.sandboxes()["discarded"] >= 1);
        },
    );
}

#[test(needs = quorun_harness::linux("gVisor mounts a directory over a file"))]
fn unusable_image_leaves_the_judge_ready() {
    with(|judge| async move {
        // Its `/box` is a file, so no container starts.
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("box"), "").unwrap();
        let packed = std::process::Command::new("tar")
            .args(["cf", "image.tar", "box"])
            .current_dir(&directory)
            .status();
        assert!(packed.unwrap().success());
        let image = format!("quorun-test/unusable:{}", std::process::id());
        docker(&[
            "import",
            directory.path().join("image.tar").to_str().unwrap(),
            &image,
        ]);

        let health = judge.health();
        let mut task = common::task(common::bash(), "true");
        task.language.image.clone_from(&image);
        let reason = common::given_back(&judge, task).await;
        docker(&["rmi", "-f", &image]);
        assert!(reason.contains("/box"), "{reason}");
        assert!(!health.has_changed().unwrap(), "{:?}", health.borrow());
    });
}

#[test]
fn lock_of_a_dead_node_delays_no_start() {
    let (sender, volumes) = std::sync::mpsc::channel();
    common::docker::with_labels(
        |_| {},
        |judge, labels| async move {
            common::sandboxes(&judge, |counts| counts["warm"] == 1).await;
            let id = containers(&labels).pop().unwrap();
            sender
                .send(docker(&[
                    "inspect",
                    "--format",
                    "{{range .Mounts}}{{.Name}} {{end}}",
                    &id,
                ]))
                .unwrap();
        },
    );
    let volumes = volumes.recv().unwrap();
    let hash = volumes
        .split(' ')
        .find_map(|name| name.strip_prefix("quorun-warden-"));
    let lock = format!("quorun-warden-helper-{}", hash.unwrap());

    // Another test may hold the lock for a moment.
    let began = std::time::Instant::now();
    let mut create = std::process::Command::new("docker");
    create.args(["create", "--name", &lock, common::IMAGE, "true"]);
    while !create.output().unwrap().status.success() {
        assert!(began.elapsed() < common::TIMEOUT, "{lock} is taken");
    }

    with(|judge| async move {
        let result = common::run(&judge, common::task(common::bash(), "echo on")).await;
        // This fails if the executor has waited for the lock, and broken it.
        docker(&["rm", &lock]);
        common::assert_prints(&result, b"on\n");
    });
}

#[test]
fn missing_image_is_reported() {
    with(|judge| async move {
        let mut task = common::task(common::bash(), "echo on");
        task.language.image = "quorun/no-such-image:1".into();
        let result = common::run(&judge, task).await;
        assert_eq!(result.outcome.verdict, Verdict::InternalError);
        let message = result.outcome.message.unwrap();
        assert!(message.contains("quorun/no-such-image:1"), "{message}");
        assert!(message.contains("quorun images"), "{message}");
        let next = common::run(&judge, common::task(common::bash(), "echo on")).await;
        common::assert_prints(&next, b"on\n");
    });
}

#[test]
fn sandbox_is_replaced_at_job_limit() {
    with_options(
        |options| options.max_jobs_per_sandbox = Some(1),
        |judge| async move {
            for served in 1..=3 {
                let result = common::run(&judge, common::task(common::bash(), "echo on")).await;
                common::assert_prints(&result, b"on\n");
                common::sandboxes(&judge, |counts| {
                    counts["discarded"] == served && counts["warm"] == 1
                })
                .await;
            }
        },
    );
}

#[test]
fn orphans_of_older_incarnation_are_removed() {
    let labels = Arc::new(Mutex::new(None));
    let seen = labels.clone();
    let left = Arc::new(Mutex::new(String::new()));
    let orphan = left.clone();
    with_options(
        move |options| {
            *seen.lock().unwrap() = Some(options.labels.clone());
            let label = |name: &str, value: &str| format!("quorun.{name}={value}");
            *orphan.lock().unwrap() = docker(&[
                "create",
                "--network=none",
                "--label",
                &label("cluster", &options.labels.cluster),
                "--label",
                &label("node", &options.labels.node.to_string()),
                "--label",
                &label("incarnation", "6"),
                common::IMAGE,
                "true",
            ]);
        },
        move |judge| async move {
            let labels = labels.lock().unwrap().clone().unwrap();
            let orphan = left.lock().unwrap().clone();
            assert!(!orphan.is_empty());
            common::sandboxes(&judge, |counts| counts["warm"] == 1).await;
            assert!(!containers(&labels).contains(&orphan));
        },
    );
}

#[test]
fn image_with_single_static_program_works() {
    let image = format!("quorun-test-static:{}", std::process::id());
    let name = image.clone();
    with_options(
        move |options| {
            static_image(&name);
            options.images = vec![(name, 64 << 10)];
        },
        {
            let image = image.clone();
            move |judge| async move {
                let mut language = common::language("static", None, &["/hello"]);
                language.image = image;
                let mut task = common::task(language, "");
                task.spec.limits.memory_kb = 64 << 10;
                common::assert_prints(&common::run(&judge, task).await, b"hi\n");
            }
        },
    );
    docker(&["rmi", &image]);
}

#[test]
fn three_nodes_start_at_once() {
    require_docker();
    let directory = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let nodes = (0..3).map(|_| {
            let options = common::options(Executor::Docker, directory.path().to_path_buf());
            let labels = options.labels.clone();
            async move {
                let (judge, upkeep) = quorun_judge::start(options).unwrap();
                let upkeep = tokio::spawn(upkeep);
                common::ready(&judge).await;
                let result = common::run(&judge, common::task(common::bash(), "echo on")).await;
                common::assert_prints(&result, b"on\n");
                judge.shutdown().await;
                upkeep.await.unwrap();
                assert!(containers(&labels).is_empty());
            }
        });
        futures::future::join_all(nodes).await;
    });
}

#[test]
fn judge_recovers_when_engine_returns() {
    let Some(socket) = own_engine() else {
        require_docker();
        let directory = tempfile::tempdir().unwrap();
        rerun_with_engine(&directory.path().join("engine.sock"));
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let options = common::options(Executor::Docker, directory.path().to_path_buf());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let (judge, upkeep) = quorun_judge::start(options).unwrap();
        let upkeep = tokio::spawn(upkeep);
        let mut health = judge.health();
        let away = |health: &Health| {
            matches!(health, Health::NotReady { reason } if reason.contains("cannot be reached"))
        };
        let wait = async {
            health.wait_for(away).await.unwrap();
            let task = common::task(common::bash(), "echo on");
            let refused = judge
                .execute(common::with_work(task.clone()), JobStreams::default(), CancellationToken::new())
                .await
                .unwrap_err();
            assert!(refused.reason.contains("cannot be reached"), "{refused}");
            std::os::unix::fs::symlink("/var/run/docker.sock", &socket).unwrap();
            health
                .wait_for(|health| *health == Health::Ready)
                .await
                .unwrap();
            common::assert_prints(&common::run(&judge, task.clone()).await, b"on\n");
            std::fs::remove_file(&socket).unwrap();
            health.wait_for(away).await.unwrap();
            std::os::unix::fs::symlink("/var/run/docker.sock", &socket).unwrap();
            health
                .wait_for(|health| *health == Health::Ready)
                .await
                .unwrap();
            common::assert_prints(&common::run(&judge, task).await, b"on\n");
        };
        tokio::time::timeout(common::TIMEOUT, wait).await.unwrap();
        judge.shutdown().await;
        upkeep.await.unwrap();
    });
}

#[test]
fn descriptors_of_the_warden_reveal_no_archive() {
    with(|judge| async move {
        // The warden holds the compiled program while it runs.
        let source = "#include <stdlib.h>\nint main(void) { return system(\"\
            for f in /proc/1/fd/*; do readlink $f | grep -q memfd && head -c 1 $f; done; echo end\"); }";
        let result = common::run(&judge, common::task(common::c(), source)).await;
        common::assert_prints(&result, b"end\n");
    });
}
