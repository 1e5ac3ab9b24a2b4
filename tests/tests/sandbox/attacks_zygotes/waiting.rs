//! Attacks through a waiting interpreter by the previous job, and attacks on an interpreter by jobs
//! that it is not for.

use std::collections::BTreeSet;
use std::time::Instant;

use quorun_model::job::Verdict;
use quorun_tests::LONG;

use super::fixture::{After, Job, PROCESSES, Sandbox, assert_verdict, show, small, text};
use super::spoil::{SPOIL, STATE};

/// Makes an interpreter wait.
#[track_caller]
fn wait(sandbox: &Sandbox) {
    let result = sandbox.run_alone(&Job::python(""));
    assert_verdict(&result, Verdict::Accepted);
}

/// Runs a program in an interpreter that waited. A job that arrives while the interpreter is being
/// started runs without it, so the program is repeated.
#[track_caller]
fn in_zygote(sandbox: &Sandbox, source: &str) -> String {
    let deadline = Instant::now() + LONG;
    loop {
        let before = sandbox.count("zygotes");
        let result = sandbox.run_alone(&Job::python(source.to_owned()));
        assert_verdict(&result, Verdict::Accepted);
        if sandbox.count("zygotes") > before {
            return text(&result);
        }
        assert!(Instant::now() < deadline, "never: {}", show(&result));
    }
}

#[test]
fn nothing_of_a_job_is_in_the_next_interpreter() {
    small(|sandbox| {
        let discarded = sandbox.discarded();
        wait(sandbox);
        let before = in_zygote(sandbox, STATE);
        assert!(
            before.contains("main.py") && !before.contains("evil"),
            "{before}"
        );
        for _ in 0..5 {
            // Some of these jobs start in a zygote themselves, others do not.
            let result = sandbox.run_alone(&Job::python(SPOIL));
            assert!(text(&result).contains("spoilt"), "{}", show(&result));
            let after = in_zygote(sandbox, STATE);
            for (after, before) in after.lines().zip(before.lines()) {
                assert_eq!(after, before);
            }
            assert_eq!(after, before);
        }
        assert_eq!(sandbox.discarded(), discarded);
        sandbox.next_job_is_normal();
    });
}

#[test]
fn no_job_meets_an_interpreter_that_waits_for_another() {
    small(|sandbox| {
        let discarded = sandbox.discarded();
        let look = "import os\nprint([n for n in os.listdir('/proc') if n.isdigit() and int(n) not in (1, os.getpid())])";
        let shell = "for n in /proc/[0-9]*; do [ $n = /proc/1 ] || [ $n = /proc/$$ ] || echo $n; done; kill -9 -1; echo end";
        for _ in 0..3 {
            // A run, a compile step with its run, and a different interpreter of the same kind.
            for job in [
                Job::dash(shell),
                Job::scripts(format!("{shell} > seen"), "cat seen"),
                Job::c("int main(void) { return 0; }"),
            ] {
                wait(sandbox);
                let result = sandbox.run_alone(&job);
                assert_verdict(&result, Verdict::Accepted);
                let printed = text(&result);
                assert!(["end\n", ""].contains(&printed.as_str()), "{printed}");
            }
            wait(sandbox);
            let result = sandbox.run_alone(&Job::python(look).env("A", "b"));
            assert_eq!(text(&result), "[]\n", "{}", show(&result));
            wait(sandbox);
            sandbox.next_job_is_normal();
            wait(sandbox);
            assert_eq!(in_zygote(sandbox, look), "[]\n");
        }
        assert_eq!(sandbox.discarded(), discarded);
    });
}

#[test]
fn what_is_drawn_at_the_start_is_drawn_for_each_job() {
    small(|sandbox| {
        wait(sandbox);
        let draw = r#"
import ctypes, os, random, uuid
print(hash("x"), hash(b"x"))
print(random.random())
print(uuid.uuid4())
print(os.getuid())
print(id(object()), open("/proc/self/maps").readline().split("-")[0])
libc = ctypes.CDLL(None)
libc.getauxval.restype = ctypes.c_void_p
print(ctypes.string_at(libc.getauxval(ctypes.c_ulong(25)), 16).hex())
"#;
        const DRAWN: usize = 6;
        let rounds = 6;
        let mut seen = vec![BTreeSet::new(); DRAWN];
        for _ in 0..rounds {
            let printed = in_zygote(sandbox, draw);
            assert_eq!(printed.lines().count(), DRAWN, "{printed}");
            for (set, line) in seen.iter_mut().zip(printed.lines()) {
                set.insert(line.to_owned());
            }
        }
        for set in seen {
            assert_eq!(set.len(), rounds, "{set:?}");
        }
    });
}

#[test]
fn secrets_of_the_job_before_are_not_in_it() {
    small(|sandbox| {
        let job = Job::python("import sys; print(len(sys.argv[1]), input())")
            .env("TOKEN", "top-secret")
            .arg("top-secret")
            .stdin("top-secret\n")
            .file("secret.txt", "top-secret");
        let search = r#"
import os, re
word = b"top-" + b"secret"
found = []
for name in "environ", "cmdline":
    found += [name] * (word in open("/proc/self/" + name, "rb").read())
memory = open("/proc/self/mem", "rb", 0)
for line in open("/proc/self/maps"):
    begin, end, rights = re.match(r"(\w+)-(\w+) (\S+)", line).groups()
    if rights.startswith("r") and "[v" not in line:
        begin, end = int(begin, 16), int(end, 16)
        try:
            memory.seek(begin)
            content = memory.read(min(end - begin, 16 << 20))
        except (OSError, ValueError, OverflowError):
            continue
        # Its own two halves are never side by side.
        found += [line] * (word + b"\n" in content or b"TOKEN=" + word in content)
print(found or "nothing")
"#;
        for _ in 0..3 {
            let result = sandbox.run_alone(&job);
            assert_eq!(text(&result), "10 top-secret\n", "{}", show(&result));
            assert_eq!(in_zygote(sandbox, search), "nothing\n");
        }
    });
}

#[test]
fn one_that_waits_takes_nothing_from_another_job() {
    small(|sandbox| {
        let discarded = sandbox.discarded();
        // Uses all but a few MiB of the memory, and all processes, threads and files that are
        // allowed.
        let memory = format!(
            "my $x; vec($x, ({} << 10) - 1, 8) = 1; print length($x) > 0 ? 'all' : 'none'",
            sandbox.memory_kb() - (12 << 10)
        );
        let processes = format!(
            "my $n = 1; pipe R, W; while (defined(my $p = fork)) {{ if (!$p) {{ close W; <R>; exit }} $n++; last if $n > {PROCESSES} }} print $n"
        );
        for _ in 0..3 {
            wait(sandbox);
            let result = sandbox.run_alone(&Job::perl(memory.clone()));
            assert_eq!(text(&result), "all", "{}", show(&result));
            wait(sandbox);
            let result = sandbox.run_alone(&Job::perl(processes.clone()));
            assert_eq!(text(&result), PROCESSES.to_string(), "{}", show(&result));
        }
        // A job in an interpreter that waited has the same limits.
        let forks = format!(
            "import os, time\nn = 1\ntry:\n  while n < {PROCESSES} + 9:\n    if os.fork() == 0: time.sleep(1000)\n    n += 1\nexcept OSError: pass\nprint(n)"
        );
        assert_eq!(in_zygote(sandbox, &forks), format!("{PROCESSES}\n"));
        assert_eq!(sandbox.discarded(), discarded);
    });
}

#[test]
fn a_job_that_ends_all_and_itself() {
    small(|sandbox| {
        for attack in [
            "import os; os.kill(-1, 9); os.kill(0, 9)",
            "import os, signal; os.kill(os.getpid(), signal.SIGSTOP)",
            "import os\nwhile True:\n  try: os.fork()\n  except OSError: pass",
            "x = bytearray(1 << 30)",
            "import os; os.write(3, b'!')",
            "import os; os.read(3, 1)",
        ] {
            wait(sandbox);
            sandbox.run_alone(&Job::python(attack).wall_ms(500));
            assert_eq!(in_zygote(sandbox, "print('on')"), "on\n");
        }
    });
}

#[test]
fn a_job_that_plays_the_one_that_waits() {
    small(|sandbox| {
        let job = Job::python("print('on')")
            .env("QUORUN_ZYGOTE", "1")
            .env("PYTHONPATH", "/usr/local/lib/quorun/zygote/python")
            .wall_ms(2000);
        for _ in 0..3 {
            wait(sandbox);
            let before = sandbox.count("zygotes");
            let result = sandbox.attack(After::Kept, &job);
            assert_eq!(result.outcome.exit_code, Some(0), "{}", show(&result));
            assert_eq!(sandbox.count("zygotes"), before);
        }
        // A program that waits for a message that never comes is killed like any other.
        let hook = "import os; os.environ['QUORUN_ZYGOTE'] = '1'; os.environ['PYTHONPATH'] = '/usr/local/lib/quorun/zygote/python'\n\
                    r, w = os.pipe(); os.dup2(r, 3); os.dup2(os.open('/dev/null', 1), 4)\n\
                    os.execv('/usr/bin/python3', ['python3', '-c', ''])";
        let result = sandbox.attack(After::Kept, &Job::python(hook).wall_ms(500));
        assert_verdict(&result, Verdict::Accepted);
    });
}
