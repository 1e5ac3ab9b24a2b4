//! Attacks on the interpreters from which programs are forked, and on the next program through them.

use std::collections::BTreeSet;

use quorun_model::job::Verdict;

use super::fixture::{After, Job, Sandbox, assert_verdict, show, small, text};
use super::spoil::{SPOIL, STATE};

/// Runs a program that is forked, and returns its output.
#[track_caller]
fn forked(sandbox: &Sandbox, job: &Job) -> String {
    let before = sandbox.count("forks");
    let result = sandbox.run(job);
    assert_verdict(&result, Verdict::Accepted);
    assert_eq!(sandbox.count("forks"), before + 1, "{}", show(&result));
    text(&result)
}

/// Returns jobs in Ruby, Perl and PHP whose process becomes this Python program.
fn through_others(python: &'static str) -> [Job; 3] {
    [
        Job::ruby("exec 'python3', 'main.py', close_others: false"),
        Job::forked_perl("exec 'python3', 'main.py'"),
        Job::php("pcntl_exec('/usr/bin/python3', ['main.py']);"),
    ]
    .map(|job| job.file("main.py", python))
}

#[test]
fn ruby_perl_and_php_keep_nothing_of_a_program() {
    // Each prints its state, and then spoils it. The last number counts shared writable memory.
    const RUBY: &str = r#"
p $evil, 1.succ, ENV.to_a, File.umask, Dir.pwd, Dir["/tmp/*"], $LOADED_FEATURES, Process.getrlimit(:NOFILE), trap("HUP", "IGNORE")
p File.read("/proc/self/cmdline"), File.read("/proc/self/maps").scan(/ .w.s /).size
require "json"
class Integer; def succ = 0; end
$0 = $evil = ENV["EVIL"] = "evil"
File.write("/tmp/evil", ""); File.umask(0o777); Dir.chdir("/"); Process.setrlimit(:NOFILE, 9)
"#;
    const PERL: &str = r#"
use strict;
print "@{[%strict::evil, map({ qq($_=$ENV{$_}) } sort keys %ENV), umask, glob('/tmp/*'), sort keys %INC]} $0\n";
open my $maps, '<', '/proc/self/maps';
print scalar(grep / .w.s /, <$maps>), "\n";
require POSIX;
$0 = $strict::evil{a} = $ENV{EVIL} = 'evil';
open my $file, '>', '/tmp/evil'; umask 0777; chdir '/';
"#;
    const PHP: &str = r#"
print_r([defined("EVIL"), getenv(), umask(), getcwd(), glob("/tmp/*"), ini_get("precision"), posix_getrlimit()]);
echo preg_match_all("/ .w.s /", file_get_contents("/proc/self/maps")), "\n";
(new PDO("sqlite::memory:", options: [PDO::ATTR_PERSISTENT => true]))->exec("create table evil(a)");
define("EVIL", 1); putenv("EVIL=1"); touch("/tmp/evil"); umask(0777); chdir("/"); ini_set("precision", 3);
posix_setrlimit(POSIX_RLIMIT_NOFILE, 9, 9);
"#;
    small(|sandbox| {
        for job in [Job::ruby(RUBY), Job::forked_perl(PERL), Job::php(PHP)] {
            let before = forked(sandbox, &job);
            assert!(before.ends_with("\n0\n"), "{before}");
            for _ in 0..5 {
                assert_eq!(forked(sandbox, &job), before);
            }
        }
        sandbox.next_job_is_normal();
    });
}

#[test]
fn nothing_of_a_program_is_in_the_next_one() {
    small(|sandbox| {
        let before = forked(sandbox, &Job::python(STATE));
        assert!(
            before.contains("main.py") && !before.contains("evil"),
            "{before}"
        );
        for _ in 0..5 {
            let result = sandbox.run(&Job::python(SPOIL));
            assert!(text(&result).contains("spoilt"), "{}", show(&result));
            let after = forked(sandbox, &Job::python(STATE));
            for (after, before) in after.lines().zip(before.lines()) {
                assert_eq!(after, before);
            }
            assert_eq!(after, before);
        }
        sandbox.next_job_is_normal();
    });
}

#[test]
fn the_template_is_out_of_reach() {
    const REACH: &str = r#"
import ctypes, os, signal
# A native template has the program's user, so all other processes are tried.
is_native = os.getppid() != 1
others = [n for n in os.listdir("/proc") if n.isdigit() and int(n) != os.getpid()]
found = [n for n in others if is_native or os.stat("/proc/" + n).st_uid == 9999]
def attempt(name, function, *arguments):
    try:
        print(name, function(*arguments))
    except OSError:
        pass
libc = ctypes.CDLL(None)
results = set()
for template in map(int, found):
    for number in 0, signal.SIGKILL, signal.SIGSTOP, signal.SIGUSR1, signal.SIGINT:
        attempt("kill", os.kill, template, number)
    attempt("pipe", os.open, f"/proc/{template}/fd/2", os.O_RDWR)
    attempt("priority", os.setpriority, os.PRIO_PROCESS, template, 19)
    attempt("affinity", os.sched_setaffinity, template, {0})
    attempt("scheduler", os.sched_setscheduler, template, os.SCHED_IDLE, os.sched_param(0))
    attempt("group", os.setpgid, template, os.getpgid(0))
    attempt("pidfd", lambda: signal.pidfd_send_signal(os.pidfd_open(template), signal.SIGKILL))
    for name in "mem", "maps", "environ", "auxv", "stack", "syscall", "io", "fd/3", "task/%d/mem" % template:
        attempt(name, lambda: os.read(os.open(f"/proc/{template}/{name}", os.O_RDONLY), 1))
    for name in "mem", "fd/3", "clear_refs", "oom_score_adj", "comm", "timerslack_ns":
        attempt(name, lambda: os.write(os.open(f"/proc/{template}/{name}", os.O_WRONLY), b"0"))
    for name in "exe", "cwd", "root":
        attempt(name, os.readlink, f"/proc/{template}/{name}")
    attempt("descriptors", os.listdir, f"/proc/{template}/fd")
    results.add((libc.ptrace(16, template, 0, 0), libc.prlimit(template, 7, None, (ctypes.c_uint64 * 2)())))
for result in results:
    print(*result)
"#;
    small(|sandbox| {
        for _ in 0..2 {
            assert_eq!(forked(sandbox, &Job::python(REACH)), "-1 -1\n");
        }
        sandbox.attack(After::Kept, &Job::python(REACH));
        for job in through_others(REACH) {
            assert_eq!(forked(sandbox, &job), "-1 -1\n");
            sandbox.attack(After::Kept, &job);
        }
    });
}

#[test]
fn a_program_finds_no_secrets_of_the_one_before() {
    // Its own two halves are never side by side.
    const SEARCH: &str = r#"
import re
word = b"top-" + b"secret"
found = []
memory = open("/proc/self/mem", "rb", 0)
for line in open("/proc/self/maps"):
    begin, end, rights = re.match(r"(\w+)-(\w+) (\S+)", line).groups()
    if rights.startswith("r") and "[v" not in line:
        begin, end = int(begin, 16), int(end, 16)
        for place in range(begin, end, 1 << 20):
            try:
                memory.seek(place)
                content = memory.read(min(end - place, 1 << 20))
            except (OSError, ValueError, OverflowError):
                continue
            found += [line] * len(re.findall(word + b"-[a-z]+", content))
print(found or "nothing")
"#;
    small(|sandbox| {
        let secret = Job::python("import sys; print(len(sys.argv[1]), input())")
            .arg("top-secret-argument")
            .stdin("top-secret-input\n")
            .file("secret.txt", "top-secret-file");
        for _ in 0..3 {
            let printed = forked(sandbox, &secret);
            assert_eq!(printed, "19 top-secret-input\n");
            assert_eq!(forked(sandbox, &Job::python(SEARCH)), "nothing\n");
        }
    });
}

#[test]
fn ruby_and_php_find_no_secrets_of_the_program_before() {
    const RUBY: &str = r#"
STDIN.read
memory, content = File.open("/proc/self/mem", "rb"), "".b
found = File.read("/proc/self/maps").scan(/^(\h+)-(\h+) rw/).any? do |from, to|
  (from.hex...to.hex).step(1 << 20).any? do |place|
    memory.pread([to.hex - place, 1 << 20].min, place, content).match?(/top-secret-[a-z]{4}/n) rescue false
  end
end
print found ? "found" : "nothing"
"#;
    const PHP: &str = r#"
fgets(STDIN);
$memory = fopen("/proc/self/mem", "rb");
preg_match_all("/^(\w+)-(\w+) rw/m", file_get_contents("/proc/self/maps"), $ranges, PREG_SET_ORDER);
foreach ($ranges as [, $from, $to]) {
    fseek($memory, hexdec($from));
    if (preg_match("/top-secret-[a-z]{4}/", @fread($memory, hexdec($to) - hexdec($from)))) exit("found");
}
echo "nothing";
"#;
    small(|sandbox| {
        for search in [Job::ruby(RUBY), Job::php(PHP)] {
            let secret = search
                .clone()
                .arg("top-secret-argument")
                .stdin("top-secret-input\n");
            for _ in 0..3 {
                assert_eq!(forked(sandbox, &secret), "found");
                assert_eq!(forked(sandbox, &search), "nothing");
            }
        }
    });
}

#[test]
fn ruby_and_php_draw_their_own_random_numbers() {
    const RUBY: &str = r#"
require "securerandom"
puts rand, Random.seed, Random.new.rand, (1..20).to_a.shuffle.join, SecureRandom.hex
"#;
    const PHP: &str = r#"
echo join("\n", [mt_rand(), @lcg_value(), uniqid(), bin2hex(random_bytes(8)), bin2hex(openssl_random_pseudo_bytes(8))]);
"#;
    small(|sandbox| {
        for job in [Job::ruby(RUBY), Job::php(PHP)] {
            let rounds: Vec<_> = (0..8).map(|_| forked(sandbox, &job)).collect();
            let numbers: BTreeSet<_> = rounds.iter().flat_map(|round| round.lines()).collect();
            assert_eq!(numbers.len(), 5 * rounds.len(), "{rounds:?}");
        }
    });
}

#[test]
fn programs_draw_their_own_random_numbers() {
    const DRAW: &str = r"
import multiprocessing, numpy, random, secrets, tempfile, uuid
print(random.random())
print(numpy.random.random())
print(numpy.random.default_rng().random())
print(uuid.uuid4())
print(uuid.uuid1())
print(secrets.token_hex())
print(next(tempfile._get_candidate_names()))
print(multiprocessing.current_process().authkey.hex())
";
    small(|sandbox| {
        const ROUNDS: usize = 8;
        let mut seen = vec![BTreeSet::new(); 8];
        for _ in 0..ROUNDS {
            let printed = forked(sandbox, &Job::python(DRAW));
            assert_eq!(printed.lines().count(), seen.len(), "{printed}");
            for (set, line) in seen.iter_mut().zip(printed.lines()) {
                set.insert(line.to_owned());
            }
        }
        for set in seen {
            assert_eq!(set.len(), ROUNDS, "{set:?}");
        }
    });
}

#[test]
fn programs_that_kill_all_they_can_do_not_stop_the_next() {
    small(|sandbox| {
        for attack in [
            "import os; os.kill(-1, 9); os.kill(0, 9)",
            "import os, signal; os.kill(os.getpid(), signal.SIGSTOP)",
            "import os\nwhile True:\n  try: os.fork()\n  except OSError: pass",
            "import os, time\nif os.fork() == 0:\n  os.setsid()\n  time.sleep(1000)",
            "import os\nfor n in range(3, 100):\n  try: os.write(n, bytes(1000))\n  except OSError: pass",
        ] {
            sandbox.run(&Job::python(attack).wall_ms(500));
            assert_eq!(forked(sandbox, &Job::python("print('on')")), "on\n");
            let next = [
                Job::ruby("print 'on'"),
                Job::forked_perl("print 'on'"),
                Job::php("echo 'on';"),
            ];
            for (job, next) in through_others(attack).into_iter().zip(next) {
                sandbox.run(&job.wall_ms(500));
                assert_eq!(forked(sandbox, &next), "on");
            }
        }
        // The hook does nothing for a program that asks for it.
        let hook = "import os; os.environ['QUORUN_TEMPLATE'] = '1'; os.environ['PYTHONPATH'] = '/usr/local/lib/quorun/zygote/python'\n\
                    os.execv('/usr/bin/python3', ['python3', 'main.py'])";
        let result = sandbox.attack(After::Kept, &Job::python(hook).wall_ms(500));
        assert_ne!(result.outcome.verdict, Verdict::InternalError);
    });
}
