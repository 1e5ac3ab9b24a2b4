//! Forks of Node and the JVM, which have threads and much state of their own.

use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

use quorun_harness::by_profile;
use quorun_judge::{Judge, Task};
use quorun_model::job::{Calls, Checker, Verdict};

use super::{run, standard};
use crate::common;
use crate::common::docker::with_options;

fn node(source: &str) -> Task {
    common::task(standard("javascript"), source.to_owned())
}

/// Returns a task whose `main` has these statements.
pub(super) fn java(statements: &str) -> Task {
    let source = format!(
        "import java.lang.management.*; import java.nio.file.*; import java.util.*;
        public class Main {{ public static void main(String[] args) throws Exception {{ {statements} }} }}"
    );
    let mut task = common::task(standard("java"), source);
    task.spec.entrypoint = "Main.java".into();
    task.spec.files[0].name = "Main.java".into();
    task
}

/// Runs a program in a fork, and returns what it prints.
async fn printed(judge: &Judge, task: &Task) -> String {
    let result = run(judge, task, true).await;
    assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
    // The next job gets the same sandbox once it is clean.
    common::sandboxes(judge, |counts| counts["busy"] == 0).await;
    String::from_utf8(result.output.stdout.to_vec()).unwrap()
}

fn with_one_slot<F>(test: impl FnOnce(Judge) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    with_options(|options| options.slots = 1, test);
}

#[test]
fn each_fork_draws_its_own_random_numbers() {
    const NODE: &str = "const crypto = require('crypto');
        const { Worker } = require('worker_threads');
        console.log(Math.random(), require('vm').runInNewContext('Math.random()'), crypto.randomUUID(),
            crypto.randomInt(2 ** 47), crypto.randomBytes(8).toString('hex'), String(crypto.getRandomValues(new Uint32Array(2))));
        new Worker('console.log(Math.random())', { eval: true });";
    const JAVA: &str = r#"for (Object drawn : List.of(Math.random(), StrictMath.random(), new Random().nextLong(),
            java.util.concurrent.ThreadLocalRandom.current().nextLong(), new SplittableRandom().nextLong(), UUID.randomUUID(),
            java.util.random.RandomGenerator.getDefault().nextLong())) System.out.println(drawn);"#;
    const ROUNDS: usize = 4;
    with_one_slot(|judge| async move {
        for task in [node(NODE), java(JAVA)] {
            let mut all = String::new();
            for _ in 0..ROUNDS {
                all += &printed(&judge, &task).await;
            }
            let numbers: BTreeSet<_> = all.split_whitespace().collect();
            assert_eq!(numbers.len(), 7 * ROUNDS, "{all}");
        }
    });
}

#[test]
fn clocks_count_from_the_start_of_the_program() {
    // Each prints dates of its start in milliseconds, all by different clocks.
    const NODE: &str = "const dates = () => [performance.timeOrigin, -performance.now() + Date.now(), -process.uptime() * 1000 + Date.now()];
        const { nodeStart, v8Start, environment, bootstrapComplete } = performance.nodeTiming;
        console.log(...dates(), ...[nodeStart, v8Start, environment, bootstrapComplete].map((ms) => performance.timeOrigin + ms));
        new (require('worker_threads').Worker)(`console.log(...(${dates})())`, { eval: true });";
    const JAVA: &str = r#"var runtime = ManagementFactory.getRuntimeMXBean();
        System.out.println(runtime.getStartTime() + " " + (-runtime.getUptime() + System.currentTimeMillis()));
        var threads = ManagementFactory.getThreadMXBean();
        if (threads.getCurrentThreadUserTime() < 0 || threads.getCurrentThreadCpuTime() <= 0) System.exit(1);"#;
    /// The clocks round to milliseconds.
    const ROUNDING_MS: f64 = 3.0;
    let now_ms = || {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_secs_f64()
            * 1000.0
    };
    with_one_slot(move |judge| async move {
        for task in [node(NODE), java(JAVA)] {
            // This run starts the template.
            printed(&judge, &task).await;
            let earliest = now_ms() - ROUNDING_MS;
            let dates = printed(&judge, &task).await;
            let possible = earliest..now_ms() + ROUNDING_MS;
            assert!(dates.split_whitespace().count() >= 2, "{dates}");
            for date in dates.split_whitespace() {
                assert!(
                    possible.contains(&date.parse().unwrap()),
                    "{possible:?}: {dates}"
                );
            }
        }
    });
}

#[test]
fn nothing_of_a_program_is_in_the_next_fork() {
    // Each prints its state, and then spoils it, also through the descriptors of its runtime.
    const NODE: &str = r"const fs = require('fs');
        const maps = fs.readFileSync('/proc/self/maps', 'utf8');
        console.log(/zygote/.test(maps), / .w.s /.test(maps), globalThis.evil, [].evil, process.env.EVIL, process.title);
        const descriptors = Array.from({ length: 14 }, (_, n) => n + 3);
        if (descriptors.some((fd) => /eventfd-count: +\w{16}/.test(fs.readFileSync(`/proc/self/fdinfo/${fd}`)))) process.exit(1);
        globalThis.evil = Array.prototype.evil = process.env.EVIL = process.title = 'evil';
        for (const fd of descriptors) try { fs.writeSync(fd, 'evilevil'); } catch {}
        process.reallyExit(0);";
    const JAVA: &str = r#"String maps = Files.readString(Path.of("/proc/self/maps"));
        System.out.println(maps.contains("zygote") + " " + maps.contains(" rw-s ") + " " + System.getProperty("evil") + Locale.getDefault());
        System.out.println(Files.readAllLines(Path.of("/proc/self/fdinfo/3")).getFirst());
        System.setProperty("evil", "evil");
        Locale.setDefault(Locale.KOREA);
        var own = new java.io.FileDescriptor();
        var field = sun.misc.Unsafe.class.getDeclaredField("theUnsafe");
        field.setAccessible(true);
        var unsafe = (sun.misc.Unsafe) field.get(null);
        unsafe.putInt(own, unsafe.objectFieldOffset(java.io.FileDescriptor.class.getDeclaredField("fd")), 3);
        if (new java.io.FileInputStream(own).skip(1000) != 1000) System.exit(1);"#;
    with_one_slot(|judge| async move {
        for task in [node(NODE), java(JAVA)] {
            let first = printed(&judge, &task).await;
            // It has stayed in its fork, and shares no writable memory.
            assert!(first.starts_with("true false "), "{first}");
            for _ in 0..3 {
                assert_eq!(printed(&judge, &task).await, first);
            }
        }
    });
}

#[test]
fn reported_memory_and_time_are_those_of_the_program() {
    const NODE: &str = "const kept = Buffer.alloc(process.argv[2] << 20, 1);
        while (process.cpuUsage().user < process.argv[2] * 3000);";
    const JAVA: &str = "int size = Integer.parseInt(args[0]);
        Arrays.fill(new byte[size << 20], (byte) 1);
        while (size > 0 && ManagementFactory.getThreadMXBean().getCurrentThreadCpuTime() < size * 3_000_000L);";
    with_one_slot(|judge| async move {
        for mut task in [node(NODE), java(JAVA)] {
            for size_mb in [0, 100] {
                task.spec.args = vec![size_mb.to_string()];
                task.spec.fresh_interpreter = true;
                let plain = run(&judge, &task, false).await.outcome;
                task.spec.fresh_interpreter = false;
                let forked = run(&judge, &task, true).await.outcome;
                assert_eq!(forked.verdict, Verdict::Accepted, "{forked:?}");
                let possible_kb = (size_mb << 10)..plain.memory_kb + (4 << 10);
                assert!(
                    possible_kb.contains(&forked.memory_kb),
                    "{forked:?} {plain:?}"
                );
                // The first run starts the template, which in Java takes ten times a plain start.
                let possible_us = size_mb * 3000..plain.cpu_us * 4;
                assert!(possible_us.contains(&forked.cpu_us), "{forked:?} {plain:?}");
            }
        }
    });
}

#[test]
fn programs_start_plainly_if_a_template_fails() {
    with_one_slot(|judge| async move {
        // The proof needs WebAssembly.
        let mut unproved = node("console.log(1)");
        unproved.language.run.insert(1, "--jitless".into());
        // The JVM would look for it before the job's files exist.
        let mut with_path = java("System.out.println(1);");
        with_path
            .language
            .env
            .insert("CLASSPATH".into(), ".".into());
        for task in [&unproved, &unproved, &with_path] {
            common::assert_prints(&run(&judge, task, false).await, b"1\n");
        }
        assert_eq!(printed(&judge, &node("console.log(1)")).await, "1\n");
        let usual = java("System.out.println(1);");
        assert_eq!(printed(&judge, &usual).await, "1\n");
        assert_eq!(judge.sandboxes()["discarded"], 0);
    });
}

#[test]
fn fork_reads_a_package_that_its_compiler_has_written() {
    const COMPILE: &str = r#"echo '{"type": "module"}' > package.json"#;
    with_one_slot(|judge| async move {
        let mut task = node("console.log(typeof require)");
        task.language.compile = Some(["sh", "-c", COMPILE].map(String::from).into());
        assert_eq!(printed(&judge, &task).await, "undefined\n");
    });
}

#[test(long)]
fn program_starts_plainly_if_its_template_hangs() {
    const HANG: &str = r#"if [ "$QUORUN_TEMPLATE" ]; then exec sleep 600; fi; exec node "$0""#;
    with_one_slot(|judge| async move {
        let mut task = node("console.log(1)");
        task.language.run = ["sh", "-c", HANG, "{source}"].map(String::from).into();
        task.language.zygote = [("HOOK".to_owned(), "none".to_owned())].into();
        common::assert_prints(&run(&judge, &task, false).await, b"1\n");
        assert_eq!(judge.sandboxes()["discarded"], 0);
    });
}

#[test]
fn template_outlasts_a_program_that_is_killed() {
    // Its memory takes the kernel much longer to free than the warden's interval of killing.
    const LARGE: &str =
        "const kept = Buffer.alloc(200 << 20, 1); for (;;) console.log('x'.repeat(1 << 16));";
    // All programs of one template have their stack at the same address.
    const STACK: &str = r"console.log(/.*\[stack/.exec(require('fs').readFileSync('/proc/self/maps'))[0].split(/[- ]/)[1])";
    with_one_slot(|judge| async move {
        // A host that stalls may still cost one.
        for _ in 0..5 {
            let before = printed(&judge, &node(STACK)).await;
            let killed = run(&judge, &node(LARGE), true).await;
            assert_eq!(killed.outcome.verdict, Verdict::OutputLimit);
            common::sandboxes(&judge, |counts| counts["busy"] == 0).await;
            if printed(&judge, &node(STACK)).await == before {
                return;
            }
        }
        panic!("each killed program has ended its template");
    });
}

#[test]
fn harness_of_functions_is_forked() {
    with_one_slot(|judge| async move {
        let mut task = node(
            "function where() { return /zygote/.test(require('fs').readFileSync('/proc/self/maps')); }",
        );
        task.spec.entrypoint = "main.js".into();
        task.spec.files[0].name = "main.js".into();
        task.spec.checker = Checker::Calls(Box::new(Calls {
            function: Some("where".into()),
            ..Calls::default()
        }));
        task.spec.tests = common::cases(&[("[]", Some("true"))]);
        printed(&judge, &task).await;
    });
}

#[test]
fn job_with_too_few_threads_ends_as_with_a_plain_start() {
    with_one_slot(|judge| async move {
        let mut task = java("System.out.println(1);");
        task.spec.limits.processes = 4;
        let forked = run(&judge, &task, true).await.outcome;
        task.spec.fresh_interpreter = true;
        let plain = run(&judge, &task, false).await.outcome;
        assert_eq!(
            (forked.verdict, forked.exit_code),
            (plain.verdict, plain.exit_code)
        );
        assert_ne!(plain.verdict, Verdict::Accepted);
    });
}

#[test]
fn many_forks_under_load_neither_crash_nor_hang() {
    // Each makes its runtime's threads work.
    const NODE: &str = "const garbage = Array.from({ length: 30000 }, (_, n) => [n]);
        require('fs').promises.readFile('/dev/stdin', 'utf8').then((text) => setTimeout(console.log, 0, text * garbage.length));";
    const JAVA: &str = "long number = new Scanner(System.in).nextLong();
        System.gc();
        new Thread(() -> System.out.println(number * 30000)).start();";
    const SLOTS: usize = 4;
    with_options(
        |options| options.slots = SLOTS,
        |judge| async move {
            let (cases, rounds) = (by_profile(10, 250), by_profile(1, 10));
            let texts: Vec<_> = (0..cases)
                .map(|n| (n.to_string(), (n * 30000).to_string()))
                .collect();
            let texts: Vec<_> = texts
                .iter()
                .map(|(stdin, expected)| (&stdin[..], Some(&expected[..])))
                .collect();
            let mut tasks = Vec::new();
            for _ in 0..SLOTS / 2 {
                tasks.extend([node(NODE), java(JAVA)]);
            }
            for task in &mut tasks {
                task.spec.tests = common::cases(&texts);
            }

            for _ in 0..rounds {
                let runs = tasks.iter().map(|task| common::run(&judge, task.clone()));
                for result in futures::future::join_all(runs).await {
                    assert_eq!(
                        result.outcome.verdict,
                        Verdict::Accepted,
                        "{:?}",
                        result.outcome
                    );
                }
            }
            assert_eq!(judge.sandboxes()["forks"], (rounds * cases * SLOTS) as u64);
        },
    );
}
