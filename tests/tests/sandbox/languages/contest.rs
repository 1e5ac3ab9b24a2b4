//! Contest problems with programs as contests have them: guessing games, output validators, several
//! passes, and groups with points.

use quorun_tests::events::Events;
use quorun_tests::{SharedCluster, eventually};
use serde_json::{Value, json};

/// Validator of a guessing game in C++, as problem packages have it.
const GAME: &str = r#"
#include <fstream>
#include <iostream>
#include <string>
int main(int argc, char **argv) {
    std::ifstream in(argv[1]);
    std::string feedback = argv[3];
    int secret, limit = std::stoi(argv[4]);
    in >> secret;
    for (int turn = 1; turn <= limit; turn++) {
        int guess;
        if (!(std::cin >> guess) || guess < 1 || guess > 1000) {
            std::ofstream(feedback + "judgemessage.txt") << "invalid guess in turn " << turn << "\n";
            return 43;
        }
        std::cout << (guess == secret ? "correct" : guess < secret ? "higher" : "lower") << std::endl;
        if (guess == secret) return 42;
    }
    std::ofstream(feedback + "judgemessage.txt") << "more than " << limit << " guesses\n";
    std::ofstream(feedback + "teammessage.txt") << "too many guesses";
    return 43;
}
"#;

const CPP: &str = r#"
#include <iostream>
#include <string>
int main() {
    int low = 1, high = 1000;
    std::string answer;
    while (answer != "correct") {
        int middle = (low + high) / 2;
        std::cout << middle << std::endl;
        if (!(std::cin >> answer)) return 1;
        if (answer == "higher") low = middle + 1; else high = middle - 1;
    }
}
"#;

const PYTHON: &str = "
low, high = 1, 1000
while True:
    middle = (low + high) // 2
    print(middle, flush=True)
    answer = input()
    if answer == 'correct':
        break
    if answer == 'higher':
        low = middle + 1
    else:
        high = middle - 1
";

const JAVA: &str = r#"
import java.util.Scanner;
public class Guess {
    public static void main(String[] args) {
        Scanner in = new Scanner(System.in);
        int low = 1, high = 1000;
        while (true) {
            int middle = (low + high) / 2;
            System.out.println(middle);
            String answer = in.next();
            if (answer.equals("correct")) return;
            if (answer.equals("higher")) low = middle + 1; else high = middle - 1;
        }
    }
}
"#;

/// Guesses from 1 on, and never notices that the game is over.
const COUNTING: &str = "
import sys
n = 1
while True:
    print(n, flush=True)
    sys.stdin.readline()
    n += 1
";

/// Joins the cluster with containers once it accepts contest problems, some seconds after its start.
async fn cluster() -> SharedCluster {
    let cluster = SharedCluster::with_containers().await;
    let job = json!({ "language": "bash", "source": "exit", "tests": [{ "args": ["a"] }] });
    eventually("the ledger knows contest problems", async || {
        let answer = cluster.any().post_json("/v1/jobs", &job).await;
        match answer.status.as_u16() {
            202 => Ok(()),
            _ => Err(answer.text()),
        }
    })
    .await;
    cluster
}

fn patient(mut job: Value) -> Value {
    job["limits"] = json!({ "cpu_ms": 10_000, "wall_ms": 30_000 });
    job
}

fn verdicts(job: &Value) -> Vec<&str> {
    let tests = job["tests"].as_array().into_iter().flatten();
    tests
        .map(|test| test["verdict"].as_str().unwrap_or("none"))
        .collect()
}

#[test]
async fn guessing_games_are_judged_by_interactor() {
    let cluster = cluster().await;
    let client = cluster.any();
    let game = |language: &str, source: &str| {
        patient(json!({
            "language": language, "source": source,
            "interactor": { "language": "cpp", "source": GAME, "args": ["10"], "limits": { "cpu_ms": 10_000 } },
            "tests": [{ "stdin": "500\n" }, { "stdin": "1\n" }, { "stdin": "1000\n", "hidden": true }],
        }))
    };
    for (language, source) in [("cpp", CPP), ("python", PYTHON), ("java", JAVA)] {
        let job = client.run(&game(language, source)).await;
        assert_eq!(verdicts(&job), ["accepted"; 3], "{job}");
    }
    let mut counting = game("python", COUNTING);
    counting["tests"] = json!([{ "stdin": "500\n" }, { "stdin": "1000\n", "hidden": true }]);
    let job = client.run(&counting).await;
    assert_eq!(verdicts(&job), ["wrong_answer"; 2], "{job}");
    assert_eq!(job["tests"][0]["message"], "more than 10 guesses");
    // Judges see their message only on demand, but the author gets the other one.
    let hidden = &job["tests"][1];
    let messages = (&hidden["message"], &hidden["team_message"]);
    assert_eq!(messages, (&Value::Null, &json!("too many guesses")));
    // A program that waits for the answer to what it has not flushed.
    let mut silent = game(
        "cpp",
        "#include <cstdio>\nint main() { printf(\"500\\n\"); return getchar() == EOF; }",
    );
    silent["limits"] = json!({ "cpu_ms": 10_000, "wall_ms": 1000 });
    let job = client.run(&silent).await;
    assert_eq!(verdicts(&job), ["time_limit"; 3], "{job}");
}

#[test]
async fn groups_give_points_and_skip_test_cases() {
    let cluster = cluster().await;
    let client = cluster.any();
    // The validator gives a tenth of the points to those who print a number at all.
    let validator = "
import sys
answer, printed = open(sys.argv[2]).read().split(), sys.stdin.read().split()
if answer != printed:
    if 'partial' not in sys.argv[4:] or not printed or not printed[0].isdigit():
        sys.exit(43)
    open(sys.argv[3] + 'score_multiplier.txt', 'w').write('0.1')
sys.exit(42)
";
    let test = |group: &str, n: u32, answer: u32| json!({ "group": group, "stdin": format!("{n}\n"), "expected": format!("{answer}\n") });
    let job = patient(json!({
        // Only right for small numbers.
        "language": "python", "source": "n = int(input()); print(n * n if n < 100 else 0)",
        "checker": { "type": "program", "protocol": "kattis", "language": "python", "source": validator },
        "groups": [
            { "name": "sample", "points": 0 },
            { "name": "secret/1", "points": 20, "aggregation": "pass_fail", "require_pass": ["sample"] },
            { "name": "secret/2", "points": 30, "aggregation": "pass_fail", "stop_on_failure": true },
            { "name": "secret/3", "points": 40, "checker_args": ["partial"] },
            { "name": "secret/4", "points": 10, "require_pass": ["secret/1", "secret/2"] },
        ],
        "tests": [
            test("sample", 2, 4), test("secret/1", 3, 9), test("secret/2", 100, 10_000), test("secret/2", 4, 16),
            test("secret/3", 5, 25), test("secret/3", 200, 40_000), test("secret/4", 6, 36),
        ],
    }));
    let id = client.submit(&job).await;
    let mut events = Events::open(client, &id, None).await;
    let mut told = Vec::new();
    while let Some(event) = events.next().await {
        if event.name == "test" {
            told.push(event.data["index"].as_u64().expect("an index"));
        }
    }
    assert_eq!(told, [0, 1, 2, 4, 5]);
    let done = client.finished(&id).await;
    let accepted = "accepted";
    let expected = [
        accepted,
        accepted,
        "wrong_answer",
        "none",
        accepted,
        accepted,
        "none",
    ];
    assert_eq!(verdicts(&done), expected, "{done}");
    assert_eq!(done["message"], "test 3 of 7");
    assert_eq!(
        (&done["points"], &done["max_points"], &done["score"]),
        (&json!(42.0), &json!(100.0), &json!(0.42))
    );
    let group = |name: &str, verdict: Value, points: f64, most: f64| json!({ "name": name, "verdict": verdict, "points": points, "max_points": most });
    let groups = json!([
        group("sample", json!(accepted), 0.0, 0.0),
        group("secret/1", json!(accepted), 20.0, 20.0),
        group("secret/2", json!("wrong_answer"), 0.0, 30.0),
        group("secret/3", json!(accepted), 22.0, 40.0),
        group("secret/4", Value::Null, 0.0, 10.0),
        group("secret", json!("wrong_answer"), 42.0, 100.0),
    ]);
    assert_eq!(done["groups"], groups);
    assert_eq!(
        done["tests"][3],
        json!({ "name": null, "hidden": false, "verdict": null, "group": "secret/2" })
    );
    let list = client.get("/v1/jobs?limit=1").await.expect(200);
    assert_eq!(list["jobs"][0]["points"], 42.0, "{list}");
    // The submission can be sent again.
    let again = client
        .get(&format!("/v1/jobs/{id}?include=submission"))
        .await
        .expect(200);
    let again = client.run(&again["submission"]).await;
    assert_eq!(again["groups"], groups, "{again}");
}

#[test]
async fn multi_pass_problem_runs_program_again() {
    let cluster = cluster().await;
    let client = cluster.any();
    // The program encodes a text, and decodes it in a second run that knows only the code.
    let validator = "
import os, sys
given, feedback, printed = open(sys.argv[1]).read().split(), sys.argv[3], sys.stdin.read().split()
if given[0] == 'encode':
    if len(printed) != 1 or printed[0] == given[1]:
        sys.exit(43)
    open(feedback + 'text', 'w').write(given[1])
    open(feedback + 'nextpass.in', 'w').write('decode ' + printed[0])
    sys.exit(42)
sys.exit(42 if printed == [open(feedback + 'text').read()] else 43)
";
    let job = |source: &str, passes: u32| {
        patient(json!({
            "language": "python", "source": source, "passes": passes,
            "checker": { "type": "program", "protocol": "kattis", "language": "python", "source": validator },
            "tests": [{ "stdin": "encode abc\n" }, { "stdin": "encode xyz\n" }],
        }))
    };
    let reverse = "print(input().split()[1][::-1])";
    let done = client.run(&job(reverse, 2)).await;
    assert_eq!(verdicts(&done), ["accepted"; 2], "{done}");
    let done = client
        .run(&job("print(input().split()[1].upper())", 2))
        .await;
    assert_eq!(verdicts(&done), ["wrong_answer"; 2], "{done}");
    let done = client.run(&job(reverse, 1)).await;
    assert_eq!(
        done["message"], "test 1 of 2: pass 2 was asked for, but the job has at most 1",
        "{done}"
    );
}

#[test]
async fn problem_brings_its_driver_and_all_limits() {
    let cluster = SharedCluster::with_containers().await;
    let driver = json!([{ "name": "main.sh", "content": ". ./solution.sh; echo $answer $(ulimit -s) $(ulimit -n)" }]);
    let problem = json!({
        "tests": [{ "expected": "42 131072 99" }], "included": { "bash": driver },
        "limits": { "stack_kb": 131_072, "open_files": 99, "wall_ms": 60_000 },
    });
    let client = cluster.any();
    let request = client.request(reqwest::Method::PUT, "/v1/problems/driven");
    client.send(request.json(&problem)).await.expect(201);
    let files = json!([{ "name": "solution.sh", "content": "answer=42" }]);
    let done = client
        .run(&json!({ "problem": "driven", "language": "bash", "files": files }))
        .await;
    assert_eq!(done["verdict"], "accepted", "{done}");
}
