//! Typical programs of contests, courses and agents, all in one cluster.

use std::path::Path;

use futures::stream::{self, StreamExt};
use quorun_harness::by_profile;
use quorun_tests::SharedCluster;
use serde_json::{Value, json};

/// Number of concurrent programs.
const AT_ONCE: usize = 3;

/// Runs programs, and compares their verdicts and output.
async fn check(programs: Vec<(Value, &str, &str)>) {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let runs = programs
        .into_iter()
        .map(async |(mut job, verdict, stdout)| {
            if job["limits"]["cpu_ms"].is_null() {
                job["limits"]["cpu_ms"] = 20_000.into();
            }
            job["limits"]["wall_ms"] = 60_000.into();
            let done = client.run(&job).await;
            let found = (done["verdict"].as_str(), done["stdout"].as_str());
            (found != (Some(verdict), Some(stdout)))
                .then(|| format!("expected {verdict} {stdout:?}:\n{job}\n{done}"))
        });
    // gVisor counts the wait for a processor as CPU time.
    let runs = stream::iter(runs).buffer_unordered(quorun_harness::by_kernel(AT_ONCE, 1));
    let wrong: Vec<String> = runs.filter_map(async |wrong| wrong).collect().await;
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

fn source(language: &str, source: &str) -> Value {
    json!({ "language": language, "source": source, "limits": {} })
}

/// One task per file, with its input and output and its solution in each language.
#[test(long)]
async fn exercises_are_solved_in_every_language() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sandbox/languages/programs");
    let files = std::fs::read_dir(&directory).expect("the exercises");
    let mut paths: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
    paths.sort();
    let exercises: Vec<toml::Table> = paths
        .iter()
        .map(|path| {
            let text = std::fs::read_to_string(path).expect("an exercise");
            toml::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
        })
        .collect();
    assert!(exercises.len() >= 12);
    let mut programs = Vec::new();
    for exercise in exercises.iter().step_by(by_profile(4, 1)) {
        let text = |key| exercise.get(key).and_then(toml::Value::as_str);
        for language in super::LANGUAGES {
            let family = match language {
                "pypy" => "python",
                // It reads no input.
                "sqlite" => continue,
                name => name.trim_end_matches(|c: char| c.is_ascii_digit()),
            };
            let sources = &exercise["source"];
            let program = sources.get(language).unwrap_or(&sources[family]);
            let program = program.as_str().expect("a source");
            let mut job = source(language, program);
            job["stdin"] = text("stdin").unwrap_or_default().into();
            programs.push((job, "accepted", text("stdout").expect("stdout")));
        }
    }
    check(programs).await;
}

#[test]
async fn java_starts_the_class_with_main() {
    let hi = "public static void main(String[] args) { System.out.println(\"hi\"); }";
    let single = |text: &str| source("java", &text.replace("MAIN", hi));
    let files = |entrypoint: &str, files: &[(&str, &str)]| {
        let files = files
            .iter()
            .map(|(name, content)| json!({ "name": name, "content": content.replace("MAIN", hi) }));
        json!({
            "language": "java",
            "files": files.collect::<Vec<_>>(),
            "entrypoint": entrypoint,
            "limits": {},
        })
    };
    let programs = [
        single("public class BrainDrill { MAIN }"),
        single("class Solution { MAIN }"),
        single("package com.example;\npublic class App { MAIN }"),
        single(
            "interface Shape { double area(); }\nrecord Point(int x) {}\nenum Day { MON }\nclass Start { MAIN }",
        ),
        single("public class Node { }\n// class Old { MAIN }\nclass Other { MAIN }"),
        files(
            "solution.java",
            &[("solution.java", "public class Main { MAIN }")],
        ),
        files(
            "Util.java",
            &[
                (
                    "Util.java",
                    "package school; public class Util { static int n() { return 1; } } class Extra {}",
                ),
                (
                    "Main.java",
                    "package school; public class Main { Extra e; int n = Util.n(); MAIN }",
                ),
            ],
        ),
    ];
    let programs = programs.map(|job| (job, "accepted", "hi\n"));
    check(programs.into()).await;
}

#[test]
async fn runtimes_use_full_stack_and_memory() {
    let deep = [
        (
            "java",
            "class A { static int f(int n) { return n == 0 ? 0 : 1 + f(n - 1); } public static void main(String[] a) { System.out.println(f(100000)); } }",
        ),
        (
            "javascript",
            "function f(n) { return n === 0 ? 0 : 1 + f(n - 1) }\nconsole.log(f(100000))",
        ),
        (
            "typescript",
            "function f(n: number): number { return n === 0 ? 0 : 1 + f(n - 1) }\nconsole.log(f(100000))",
        ),
        (
            "ruby",
            "def f(n) n == 0 ? 0 : 1 + f(n - 1) end\nputs f(100000)",
        ),
        (
            "ruby",
            "def f(n) s = 0; [n].each { |m| s = m == 0 ? 0 : 1 + f(m - 1) }; s end\nputs f(100000)",
        ),
    ];
    let mut programs: Vec<_> = deep
        .map(|(language, text)| (source(language, text), "accepted", "100000\n"))
        .into();
    // Deeper than any stack. The program can catch the error.
    for (language, text) in [
        (
            "java",
            "class A { static int f() { return 1 + f(); } public static void main(String[] a) { try { f(); } catch (StackOverflowError e) { System.out.println(\"caught\"); } } }",
        ),
        (
            "javascript",
            "function f() { return 1 + f() }\ntry { f() } catch (e) { console.log('caught') }",
        ),
        (
            "ruby",
            "def f() 1 + f end\nbegin; f; rescue SystemStackError; puts 'caught'; end",
        ),
    ] {
        programs.push((source(language, text), "accepted", "caught\n"));
    }
    let fill = "const a = []; for (let i = 0; i < 170; i++) a.push(new Array(1 << 17).fill(1.5))\nconsole.log(a.length)";
    programs.push((source("javascript", fill), "accepted", "170\n"));
    let endless = "const a = []; while (true) a.push(new Array(1 << 17).fill(1.5))";
    programs.push((source("javascript", endless), "memory_limit", ""));
    let endless = "import java.util.*; class A { public static void main(String[] a) { List<int[]> l = new ArrayList<>(); while (true) l.add(new int[1 << 18]); } }";
    programs.push((source("java", endless), "memory_limit", ""));
    for limits in [
        json!({ "memory_kb": 65_536 }),
        json!({ "stack_kb": 262_144 }),
    ] {
        let mut job = source("ruby", "puts 1");
        job["limits"] = limits;
        programs.push((job, "accepted", "1\n"));
    }
    check(programs).await;
}

#[test]
async fn output_before_the_end_is_kept() {
    let crashes = [
        (
            "c",
            "#include <stdio.h>\nint main(void) { printf(\"got here\\n\"); *(volatile int *)0 = 1; }",
        ),
        (
            "c",
            "#include <stdio.h>\n#include <stdlib.h>\nint main(void) { printf(\"got here\\n\"); abort(); }",
        ),
        (
            "cpp",
            "#include <bits/stdc++.h>\nint main() { std::ios::sync_with_stdio(false); std::cout << \"got here\\n\"; std::vector<int>().at(3); }",
        ),
        (
            "cpp",
            "#include <bits/stdc++.h>\nint main() { std::cout << \"got \"; printf(\"here\\n\"); abort(); }",
        ),
    ];
    let endless = [
        (
            "c",
            "#include <stdio.h>\nint main(void) { printf(\"got here\\n\"); for (;;); }",
        ),
        (
            "cpp",
            "#include <iostream>\nint main() { std::ios::sync_with_stdio(false); std::cout << \"got here\\n\"; for (volatile int i = 0;;) i = 1; }",
        ),
        ("ruby", "puts 'got here'\nloop {}"),
        ("perl", "print \"got here\\n\"; while (1) {}"),
    ];
    let mut programs: Vec<_> = crashes
        .map(|(language, text)| (source(language, text), "runtime_error", "got here\n"))
        .into();
    for (language, text) in endless {
        let mut job = source(language, text);
        job["limits"]["cpu_ms"] = 500.into();
        programs.push((job, "time_limit", "got here\n"));
    }
    // The order is the same as on a terminal.
    let parent = "#include <stdio.h>\n#include <stdlib.h>\nint main(void) { printf(\"parent\\n\"); return system(\"echo child\"); }";
    programs.push((source("c", parent), "accepted", "parent\nchild\n"));
    check(programs).await;
}

#[test]
async fn libraries_of_courses_and_contests_are_there() {
    let programs = [
        (
            "python",
            "import matplotlib.pyplot as plt, numpy, pandas, pytest, requests, scipy.stats, sympy\n\
             frame = pandas.DataFrame({'x': numpy.arange(3)})\n\
             frame.plot()\nplt.savefig('plot.png')\n\
             print(int(frame.x.sum()), sympy.factorial(5), open('plot.png', 'rb').read(4)[1:].decode())",
            "3 120 PNG\n",
        ),
        (
            "cpp",
            "#pragma GCC optimize(\"O3,unroll-loops\")\n\
             #ifdef __x86_64__\n#pragma GCC target(\"avx2,bmi,bmi2,lzcnt,popcnt\")\n#endif\n\
             #include <bits/stdc++.h>\nint main() { std::vector<std::string> v(5); std::cout << v.size(); }",
            "5",
        ),
        (
            "cpp",
            "#include <boost/multiprecision/cpp_int.hpp>\n#include <iostream>\n\
             int main() { boost::multiprecision::cpp_int n = 1; for (int i = 1; i <= 25; i++) n *= i; std::cout << n; }",
            "15511210043330985984000000",
        ),
        ("php", "<?php echo mb_strlen('äöü'), bcadd('1', '2');", "33"),
        (
            "python",
            "import getpass, os\nprint(getpass.getuser() != '', os.path.expanduser('~'))",
            "True /box\n",
        ),
        (
            "javascript",
            "console.log(require('os').userInfo().username !== '')",
            "true\n",
        ),
        ("bash", "test \"$(whoami)\" && echo ~", "/box\n"),
    ];
    let programs =
        programs.map(|(language, text, stdout)| (source(language, text), "accepted", stdout));
    check(programs.into()).await;
}
