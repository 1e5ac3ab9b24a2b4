//! Every language runs its example, as a process and in a container.

mod compiling;
mod contest;
pub mod extra;
mod programs;
mod run_time_changes;
mod surroundings;
mod timing;
mod toolchains;

use std::path::{Path, PathBuf};

use quorun_tests::{Client, Engine, Executor, Plan, SharedCluster, node};
use serde_json::{Value, json};

const LANGUAGES: [&str; 18] = [
    "python",
    "javascript",
    "typescript",
    "java",
    "ruby",
    "perl",
    "php",
    "c",
    "cpp",
    "go",
    "rust",
    "bash",
    "c23",
    "cpp17",
    "cpp23",
    "rust2024",
    "pypy",
    "sqlite",
];

/// Languages available on every host that can build Quorun.
const EVERYWHERE: [&str; 4] = ["python", "perl", "c", "bash"];

/// Returns the plan of a cluster that no other test uses.
async fn with_containers() -> Plan {
    Engine::find().await;
    Plan::new(Executor::Docker)
}

/// Returns the tools that a language needs, according to its entry in the language file.
fn tools(language: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sandbox/image/languages.toml");
    let text = std::fs::read_to_string(&path).expect("the file of languages");
    let file: toml::Value = toml::from_str(&text).expect("the file of languages");
    let entry = file["language"]
        .as_array()
        .expect("languages")
        .iter()
        .find(|entry| entry["name"].as_str() == Some(language))
        .expect("the language");
    ["compile", "run"]
        .iter()
        .filter_map(|step| entry.get(step)?.as_array()?.first()?.as_str())
        // Programs that are part of the job are not tools.
        .filter(|program| !program.starts_with("./"))
        .map(str::to_owned)
        .collect()
}

/// Returns the location of a program on the `PATH` that nodes have in these tests.
fn on_path(program: &str) -> Option<PathBuf> {
    node::PATH
        .split(':')
        .map(|directory| Path::new(directory).join(program))
        .find(|path| path.is_file())
}

/// Submits the language's example through each of these nodes.
async fn says_hello(clients: &[&Client], name: &str) {
    let language = languages(clients[0]).await;
    let language = language.iter().find(|language| language["name"] == name);
    let language = language.expect("the language");
    let example = language["example"].as_str().expect("an example");
    for client in clients {
        let mut job = json!({ "language": name, "source": example });
        // The host may be busy, and this test does not check the speed.
        job["limits"] = json!({ "cpu_ms": 20_000, "wall_ms": 60_000 });
        let done = client.run(&job).await;
        assert_eq!(done["verdict"], "accepted", "{name}: {done}");
        assert_eq!(done["stdout"], "hello\n", "{name}: {done}");
        assert_eq!(done["exit_code"], 0, "{name}: {done}");
        assert_eq!(done["language"], name);
        assert_eq!(
            done["compile"].is_object(),
            language["compiled"] == true,
            "{name}: {done}"
        );
    }
}

async fn languages(client: &Client) -> Vec<Value> {
    let list = client.get("/v1/languages").await.expect(200);
    let all = list["languages"].as_array().expect("languages").clone();
    let names: Vec<_> = all.iter().filter_map(|l| l["name"].as_str()).collect();
    assert_eq!(names, LANGUAGES);
    all
}

/// Checks that this host has the tools of a language. Those that every host has are not
/// optional, so their tests fail without them.
fn has_tools(name: &str) -> Result<(), String> {
    let missing: Vec<_> = tools(name)
        .into_iter()
        .filter(|tool| on_path(tool).is_none())
        .collect();
    if missing.is_empty() || EVERYWHERE.contains(&name) {
        return Ok(());
    }
    Err(format!("{missing:?} is missing in {}", node::PATH))
}

/// Tests one language without containers.
async fn as_a_process(name: &str) {
    let cluster = SharedCluster::join().await;
    says_hello(&cluster.clients(), name).await;
}

async fn in_a_container(name: &str) {
    let cluster = SharedCluster::with_containers().await;
    says_hello(&[cluster.any()], name).await;
}

/// Defines a test for each language, so that the report shows which one fails.
macro_rules! each_language {
    ($kind:ident, $needs:expr; $($name:ident),+ $(,)?) => {
        mod $kind {
            use quorun_harness::test;

            $(
                #[test(needs = $needs(stringify!($name)))]
                async fn $name() {
                    super::$kind(stringify!($name)).await;
                }
            )+

            #[test]
            fn all_of_them() {
                assert_eq!([$(stringify!($name)),+], super::LANGUAGES);
            }
        }
    };
}

each_language!(
    as_a_process, super::has_tools;
    python, javascript, typescript, java, ruby, perl, php, c, cpp, go, rust, bash,
    c23, cpp17, cpp23, rust2024, pypy, sqlite
);
each_language!(
    in_a_container, Ok;
    python, javascript, typescript, java, ruby, perl, php, c, cpp, go, rust, bash,
    c23, cpp17, cpp23, rust2024, pypy, sqlite
);

/// Programs of several files. The entrypoint is not the first file, has a name of its own, and
/// needs the other one.
const SEVERAL_FILES: [(&str, [(&str, &str); 2]); 6] = [
    (
        "python",
        [
            ("greeting.py", "def greet(): print('hello')"),
            ("start.py", "from greeting import greet\ngreet()"),
        ],
    ),
    (
        "typescript",
        [
            (
                "src/greeting.ts",
                "export function greet(): string { return 'hello'; }",
            ),
            (
                "start.ts",
                "import { greet } from './src/greeting';\nconsole.log(greet());",
            ),
        ],
    ),
    (
        "java",
        [
            (
                "Greeting.java",
                "class Greeting { static String text() { return \"hello\"; } }",
            ),
            (
                "Start.java",
                "public class Start { public static void main(String[] a) { System.out.println(Greeting.text()); } }",
            ),
        ],
    ),
    (
        "c",
        [
            (
                "greeting.c",
                "#include <stdio.h>\nvoid greet(void) { puts(\"hello\"); }",
            ),
            (
                "start.c",
                "void greet(void);\nint main(void) { greet(); return 0; }",
            ),
        ],
    ),
    (
        "cpp",
        [
            (
                "greeting.cpp",
                "#include <iostream>\nvoid greet() { std::cout << \"hello\\n\"; }",
            ),
            ("start.cpp", "void greet();\nint main() { greet(); }"),
        ],
    ),
    (
        "go",
        [
            (
                "greeting.go",
                "package main\nimport \"fmt\"\nfunc greet() { fmt.Println(\"hello\") }",
            ),
            ("start.go", "package main\nfunc main() { greet() }"),
        ],
    ),
];

/// Arguments for each compiled language without which the program would not print its greeting.
const COMPILE_ARGS: [(&str, &[&str], &str); 6] = [
    (
        "typescript",
        &["--target", "es5"],
        "const f = (n: number) => n ** 2;\nconsole.log(String(f).includes('Math.pow') ? 'hello' : String(f));",
    ),
    (
        "java",
        &["-parameters"],
        "public class Main {
            static void f(String hello) {}
            public static void main(String[] a) throws Exception {
                System.out.println(Main.class.getDeclaredMethod(\"f\", String.class).getParameters()[0].getName());
            }
        }",
    ),
    (
        "c",
        &["-O0", "-std=c99", "-DGREETING=\"hello\""],
        "#include <stdio.h>
        #if defined(__OPTIMIZE__) || __STDC_VERSION__ != 199901L
        #error
        #endif
        int main(void) { puts(GREETING); }",
    ),
    (
        "cpp",
        &["-O0", "-std=c++17", "-DGREETING=\"hello\""],
        "#include <bits/stdc++.h>
        static_assert(__cplusplus == 201703L);
        int main() { std::cout << GREETING << std::endl; }",
    ),
    (
        "go",
        &["-ldflags=-X main.greeting=hello"],
        "package main\nvar greeting string\nfunc main() { print(greeting, \"\\n\") }",
    ),
    (
        "rust",
        &["--cfg", "greets", "-C", "opt-level=0"],
        "#[cfg(greets)] fn main() { println!(\"hello\") }",
    ),
];

#[test]
async fn every_compiler_takes_arguments_of_the_job() {
    let cluster = SharedCluster::with_containers().await;
    let all = languages(cluster.any()).await;
    let compiled = all.iter().filter(|language| language["compiled"] == true);
    let names: Vec<_> = compiled.filter_map(|l| l["name"].as_str()).collect();
    assert_eq!(names.len(), 10);
    for language in names {
        let family = language.trim_end_matches(|c: char| c.is_ascii_digit());
        let (_, args, source) = COMPILE_ARGS
            .iter()
            .find(|(name, ..)| *name == family)
            .expect(language);
        let mut job = json!({
            "language": language,
            "source": source,
            "compile_args": args,
            "limits": { "cpu_ms": 20_000, "wall_ms": 60_000 },
        });
        let done = cluster.any().run(&job).await;
        assert_eq!(done["verdict"], "accepted", "{language}: {done}");
        // Go's `print` writes to stderr.
        let printed = [&done["stdout"], &done["stderr"]];
        assert!(printed.contains(&&json!("hello\n")), "{language}: {done}");
        assert_eq!(done["compile_args"], json!(args));
        job["compile_args"] = json!(["--no-such-argument"]);
        let done = cluster.any().run(&job).await;
        assert_eq!(done["verdict"], "compile_error", "{language}: {done}");
    }
}

#[test]
async fn programs_of_several_files_find_their_parts() {
    let cluster = SharedCluster::with_containers().await;
    for (language, files) in SEVERAL_FILES {
        let files = files.map(|(name, content)| json!({ "name": name, "content": content }));
        let job = json!({
            "language": language,
            "files": files,
            "entrypoint": files[1]["name"],
            "limits": { "cpu_ms": 20_000, "wall_ms": 60_000 },
        });
        let done = cluster.any().run(&job).await;
        assert_eq!(done["verdict"], "accepted", "{language}: {done}");
        assert_eq!(done["stdout"], "hello\n", "{language}: {done}");
    }
}
