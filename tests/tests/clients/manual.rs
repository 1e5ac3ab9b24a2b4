//! Runs the examples of the documentation as they stand there, and compares their answers. The
//! reference pages share one shell and one cluster. Each guide begins with nothing, so it gets its
//! own. The guides of the last release run in the same way.
//!
//! Every call of the API needs an example. The OpenAPI document lists the calls; the nodes' metrics
//! show which of them were made.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use quorun_harness::{namespaces, required};
use quorun_tests::{Cluster, Executor, Figures, Plan, Tokens, program};
use serde_json::{Value, json};

/// Reference pages with examples, in the order in which these are run.
const PAGES: [&str; 18] = [
    "docs/reference/api.md",
    "docs/reference/streaming-and-webhooks.md",
    "docs/reference/custom-languages.md",
    "docs/reference/cluster.md",
    "docs/reference/sessions.md",
    "docs/reference/commands-files-ports.md",
    "docs/reference/judging.md",
    "docs/reference/checkers.md",
    "docs/reference/problems.md",
    "docs/reference/limits.md",
    "docs/reference/end-users.md",
    "docs/reference/submissions.md",
    "docs/reference/environments.md",
    "docs/reference/functions.md",
    "docs/reference/isolation.md",
    "docs/reference/signatures.md",
    "docs/reference/sql.md",
    "docs/reference/compatibility.md",
];
/// Reference page whose examples need a cluster with tokens.
const AUTHENTICATION: &str = "docs/reference/authentication.md";
/// Reference page whose examples need containers.
const LINKS: &str = "docs/reference/links.md";
/// Directory whose pages are all run.
const GUIDES: &str = "docs/guides";
/// Script that writes the guides of the last release into a directory.
const RELEASED_GUIDES: &str = "tests/scripts/released_guides.sh";
/// Marks the rest of a section, or in the introduction the whole guide.
const NEEDS_DOCKER: &str = "**Needs Docker:**";
/// Part of the error with which native nodes refuse a marked step.
const REFUSAL: &str = "needs a node with --executor docker";
/// Time limit of a guide with marked steps on native nodes. No step may wait for its own limit.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Programs that the examples call.
const TOOLS: [&str; 4] = ["bash", "curl", "jq", "python3"];
/// Stands for omitted parts of an answer.
const DOTS: &str = "…";
/// Time limit of all examples together. A single one waits for half a minute at most.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Separates the answers of the commands. No answer contains it.
const MARK: char = '\u{1}';

/// Command with its expected answer.
#[derive(Debug)]
struct Example {
    page: String,
    line: usize,
    command: String,
    answer: String,
    /// Line of the mark that says that the command needs Docker.
    docker_mark: Option<usize>,
}

/// Returns the path of a file in the repository. An absolute one stays as it is.
fn repository(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)
}

/// Returns the pages in a directory of the repository and below it.
fn pages(directory: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for entry in std::fs::read_dir(repository(directory)).expect("a directory") {
        let entry = entry.expect("an entry");
        let path = format!("{directory}/{}", entry.file_name().to_string_lossy());
        if entry.path().is_dir() {
            found.extend(pages(&path));
        } else if Path::new(&path).extension() == Some("md".as_ref()) {
            found.insert(path);
        }
    }
    found
}

/// Reads the examples of a page from its `console` blocks. A command begins with `$ ` and continues
/// while the shell expects more (open quotes, or a backslash at the end). Its answer follows.
///
/// A block whose fence ends with `file=NAME` becomes a command that saves it as that file.
fn examples(page: &str) -> Vec<Example> {
    let text = std::fs::read_to_string(repository(page)).expect("a page");
    let mut found: Vec<Example> = Vec::new();
    let mut inside = false;
    let mut open = false;
    let mut docker_mark = None;
    let mut first_section = None;
    let mut lines = text.lines().enumerate();
    while let Some((n, line)) = lines.next() {
        if line.starts_with(NEEDS_DOCKER) {
            docker_mark = Some(n + 1);
        } else if line.starts_with("## ") {
            let end_of_introduction = *first_section.get_or_insert(n + 1);
            docker_mark = docker_mark.filter(|mark| *mark < end_of_introduction);
        }
        if let Some(fence) = line.strip_prefix("```") {
            if let Some((_, name)) = fence.split_once(" file=") {
                let block = lines.by_ref().map(|(_, line)| line);
                let content: Vec<_> = block.take_while(|line| *line != "```").collect();
                let content = content.join("\n");
                found.push(Example {
                    page: page.to_owned(),
                    line: n + 1,
                    command: format!("cat > {name} <<'END_OF_FILE'\n{content}\nEND_OF_FILE\n"),
                    answer: String::new(),
                    docker_mark,
                });
            }
            inside = line == "```console";
            open = false;
            continue;
        }
        if !inside {
            continue;
        }
        if let Some(command) = line.strip_prefix("$ ") {
            found.push(Example {
                page: page.to_owned(),
                line: n + 1,
                command: String::new(),
                answer: String::new(),
                docker_mark,
            });
            open = true;
            continue_with(&mut found, command, &mut open);
        } else if open {
            continue_with(&mut found, line, &mut open);
        } else {
            let last = found.last_mut();
            let last = last.unwrap_or_else(|| panic!("{page}:{}: no command", n + 1));
            last.answer += line;
            last.answer.push('\n');
        }
    }
    found
}

fn continue_with(found: &mut [Example], line: &str, open: &mut bool) {
    let command = &mut found.last_mut().expect("a command").command;
    command.push_str(line);
    command.push('\n');
    *open = line.ends_with('\\') || command.matches('\'').count() % 2 == 1;
}

/// Runs all commands in one shell, in order. Returns the output and exit code of each.
async fn run(examples: &[Example], url: &str) -> Vec<(String, i32)> {
    let directory = tempfile::tempdir().expect("a directory");
    let mut script = String::new();
    for Example { command, .. } in examples {
        let _ = writeln!(script, "{command}printf '{MARK}%s{MARK}' $?");
    }
    let file = directory.path().join("script");
    std::fs::write(&file, script).expect("write");
    let path = std::env::var("PATH").unwrap_or_default();
    let beside = program::quorun().parent().expect("a directory").display();
    let child = tokio::process::Command::new("bash")
        .arg(&file)
        .current_dir(directory.path())
        .env("PATH", format!("{beside}:{path}"))
        .env("QUORUN", url)
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(TIMEOUT, child).await;
    let output = output.expect("the examples end").expect("bash");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let mut parts = text.split(MARK);
    let mut answers = Vec::new();
    while let (Some(printed), Some(code)) = (parts.next(), parts.next()) {
        answers.push((printed.to_owned(), code.parse().expect("an exit code")));
    }
    answers
}

/// Runs the commands in a section of the README on the nodes of this cluster. Returns their output.
async fn run_readme(cluster: &Cluster, heading: &str) -> String {
    let text = std::fs::read_to_string(repository("README.md")).expect("the page");
    let text = text.split_once(heading).expect("the section").1;
    let text = text.split_once("\n## ").expect("its end").0;
    let blocks = text.split("```sh\n").skip(1);
    let blocks = blocks.map(|block| block.split_once("```").expect("the end of a block").0);
    let mut command = blocks.collect::<String>();
    for (n, client) in cluster.clients().iter().enumerate() {
        command = command.replace(&format!("http://127.0.0.1:808{n}"), client.url());
    }
    assert!(!command.contains(":808"), "{command}");
    let example = Example {
        page: "README.md".to_owned(),
        line: 0,
        command,
        answer: String::new(),
        docker_mark: None,
    };
    let printed = run(&[example], cluster.client(1).url()).await;
    printed.into_iter().map(|(printed, _)| printed).collect()
}

/// Compares an answer with the page: JSON by value, whatever its order and white space, an HTTP
/// head by the headers that the page shows, and everything else line by line.
fn answers(page: &str, answer: &str) -> bool {
    let answer = answer.replace('\r', "");
    if page.starts_with("HTTP/") {
        let (wanted, body) = page.split_once("\n\n").unwrap_or((page, ""));
        let (head, there) = answer.split_once("\n\n").unwrap_or((&answer, ""));
        let mut wanted = wanted.lines();
        let mut head = head.lines();
        let status = wanted.next().zip(head.next());
        let headers: Vec<_> = head.collect();
        return status.is_some_and(|(wanted, there)| is_like(wanted.trim_end(), there.trim_end()))
            && wanted.all(|wanted| headers.iter().any(|header| is_like(wanted, header)))
            && answers(body, there);
    }
    if let Some(wanted) = json(page) {
        return serde_json::from_str(&answer).is_ok_and(|there: Value| says(&wanted, &there));
    }
    let wanted: Vec<_> = page.trim_end().lines().collect();
    let there: Vec<_> = answer.trim_end().lines().collect();
    lines(&wanted, &there)
}

/// Compares lines of text, of which the page may omit some.
fn lines(wanted: &[&str], there: &[&str]) -> bool {
    match wanted.split_first() {
        None => there.is_empty(),
        Some((&DOTS, rest)) => (0..=there.len()).any(|n| lines(rest, &there[n..])),
        Some((first, rest)) => there.split_first().is_some_and(|(line, others)| {
            let data = ["data: "].iter().find_map(|name| {
                Some((json(first.strip_prefix(name)?)?, line.strip_prefix(name)?))
            });
            let same = match data {
                Some((wanted, line)) => {
                    serde_json::from_str(line).is_ok_and(|there: Value| says(&wanted, &there))
                }
                None => is_like(first, line),
            };
            same && lines(rest, others)
        }),
    }
}

/// Compares a text with a pattern that omits parts of it.
fn is_like(wanted: &str, there: &str) -> bool {
    let mut parts = wanted.split(DOTS);
    let Some(mut rest) = there.strip_prefix(parts.next().unwrap_or_default()) else {
        return false;
    };
    let mut parts = parts.peekable();
    while let Some(part) = parts.next() {
        if parts.peek().is_none() {
            return rest.ends_with(part);
        }
        let Some((_, behind)) = rest.split_once(part) else {
            return false;
        };
        rest = behind;
    }
    rest.is_empty()
}

/// Parses JSON with omitted parts: `…` becomes a string, and in an object a member of that name.
fn json(text: &str) -> Option<Value> {
    if !text.trim_start().starts_with(['{', '[']) {
        return None;
    }
    let mut whole = String::new();
    let mut within: Vec<char> = Vec::new();
    let (mut quoted, mut escaped) = (false, false);
    let mut last = ' ';
    for c in text.chars() {
        if quoted {
            quoted = c != '"' || escaped;
            escaped = c == '\\' && !escaped;
            whole.push(c);
        } else if c == '…' {
            let member = within.last() == Some(&'{') && last != ':';
            whole += if member { "\"…\": null" } else { "\"…\"" };
        } else {
            match c {
                '"' => quoted = true,
                '{' | '[' => within.push(c),
                '}' | ']' => drop(within.pop()),
                _ => {}
            }
            whole.push(c);
        }
        if !c.is_whitespace() {
            last = c;
        }
    }
    serde_json::from_str(&whole).ok()
}

fn says(wanted: &Value, there: &Value) -> bool {
    match (wanted, there) {
        (Value::String(dots), _) if dots == DOTS => true,
        (Value::String(wanted), Value::String(there)) => is_like(wanted, there),
        (Value::Object(wanted), Value::Object(there)) => {
            let has = |name: &String| wanted.contains_key(name);
            wanted
                .iter()
                .filter(|(name, _)| *name != DOTS)
                .all(|(name, wanted)| there.get(name).is_some_and(|there| says(wanted, there)))
                && (wanted.contains_key(DOTS) || there.keys().all(has))
        }
        (Value::Array(wanted), Value::Array(there)) => items(wanted, there),
        (wanted, there) => wanted == there,
    }
}

fn items(wanted: &[Value], there: &[Value]) -> bool {
    match wanted.split_first() {
        None => there.is_empty(),
        Some((Value::String(dots), rest)) if dots == DOTS => {
            (0..=there.len()).any(|n| items(rest, &there[n..]))
        }
        Some((first, rest)) => there
            .split_first()
            .is_some_and(|(item, others)| says(first, item) && items(rest, others)),
    }
}

/// Method and route.
pub type Call = (String, String);

/// Returns all calls of the API, from its OpenAPI document.
pub fn calls() -> BTreeSet<Call> {
    let text = std::fs::read_to_string(repository("docs/openapi.json")).expect("the document");
    let document: Value = serde_json::from_str(&text).expect("the document");
    let paths = document["paths"].as_object().expect("paths");
    let calls = paths.iter().flat_map(|(route, methods)| {
        let methods = methods.as_object().expect("methods").keys();
        methods
            .filter(|name| ["get", "post", "put", "patch", "delete"].contains(&name.as_str()))
            .map(|method| (method.to_uppercase(), route.clone()))
    });
    calls.collect()
}

/// Returns the calls that a cluster has answered without an error.
async fn made(cluster: &Cluster) -> BTreeSet<Call> {
    let mut made = BTreeSet::new();
    for client in cluster.clients() {
        let page = client.get("/metrics").await.text();
        for figure in Figures::parse(&page).expect("figures").all {
            let label = |name: &str| figure.labels.get(name).cloned().unwrap_or_default();
            if figure.name == "quorun_http_requests_total" && label("status").as_str() < "400" {
                made.insert((label("method"), label("route")));
            }
        }
    }
    made
}

/// Ignores the test, or fails it in CI, if a program that the examples call is missing.
fn require_tools() {
    let lacks = |tool: &&&str| {
        let mut command = std::process::Command::new(**tool);
        let quiet = command.arg("--version").stdout(Stdio::null());
        quiet.stderr(Stdio::null()).status().is_err()
    };
    let missing = TOOLS
        .iter()
        .find(lacks)
        .map(|tool| format!("there is no {tool}"));
    required(missing.map_or(Ok(()), Err));
}

/// Runs examples in one shell, and asserts that each succeeds with the answer on its page.
async fn check(examples: &[Example], cluster: &Cluster) {
    let answered = run(examples, cluster.client(1).url()).await;
    compare(examples, answered, false);
}

/// Asserts that each example has the answer on its page. On native nodes, the first other answer
/// after a mark must be a refusal, and the remaining ones under that mark do not count.
fn compare(examples: &[Example], answered: Vec<(String, i32)>, is_native: bool) {
    assert_eq!(answered.len(), examples.len(), "the shell has ended early");
    let mut wrong = String::new();
    let mut refused = BTreeSet::new();
    for (example, (answer, code)) in examples.iter().zip(answered) {
        let Example {
            page,
            line,
            command,
            answer: wanted,
            docker_mark,
        } = example;
        if is_native
            && let Some(mark) = docker_mark
            && (refused.contains(mark) || answer.contains(REFUSAL))
        {
            refused.insert(*mark);
            continue;
        }
        if code != 0 || !answers(wanted, &answer) {
            let _ = write!(
                wrong,
                "{page}:{line}: exit code {code}\n$ {command}--- the page\n{wanted}--- the answer\n{answer}\n\n"
            );
        }
    }
    assert!(wrong.is_empty(), "\n{wrong}");
    if is_native {
        let marks = examples.iter().filter_map(|example| example.docker_mark);
        let marks: BTreeSet<_> = marks.collect();
        let page = &examples[0].page;
        assert_eq!(refused, marks, "{page}: marked steps are not refused");
    }
}

/// Returns whether a guide begins with an admin's token.
fn uses_tokens(examples: &[Example]) -> bool {
    let creates_token = |example: &Example| example.command.contains("quorun token ");
    examples.iter().any(creates_token)
}

/// Starts one node for a guide. If the guide uses tokens, its first command sets the admin's.
async fn start_node(executor: Executor, examples: &mut [Example], tokens: &Tokens) -> Cluster {
    let plan = Plan::new(executor).nodes(1).slots(1);
    if !uses_tokens(examples) {
        return Cluster::start(plan).await;
    }

    let admin = if examples[0].page.contains("contest") {
        "jury"
    } else {
        "teacher"
    };
    let token = tokens.draw(admin, "admin", &[]);
    let file = tokens.file().display().to_string();
    examples[0].command.insert_str(
        0,
        &format!("mkdir conf; ln -s {file} conf/tokens.toml; export QUORUN_TOKEN={token}\n"),
    );
    Cluster::start(plan.arg(format!("--tokens={file}")).bearing(&token)).await
}

/// Runs the examples of a guide on a new cluster.
async fn check_guide(guide: &str) {
    let mut examples = examples(guide);
    assert!(!examples.is_empty(), "{guide} has no examples");
    let tokens = Tokens::new();
    // Jobs in an environment need containers, and so does a server on a fixed port.
    let needs_containers = guide.contains("install-packages") || guide.contains("agent-sandbox");
    let cluster = if needs_containers || uses_tokens(&examples) {
        start_node(Executor::Docker, &mut examples, &tokens).await
    } else {
        Cluster::of_processes().await
    };
    check(&examples, &cluster).await;
}

#[test]
async fn guides_lead_to_their_results() {
    require_tools();
    let guides = pages(GUIDES);
    assert!(!guides.is_empty(), "the guides are not found");
    for guide in guides {
        check_guide(&guide).await;
    }
}

/// Runs the script for the guides of the last release. Returns its complaint if it fails.
fn released_guides(argument: &str) -> Result<(), String> {
    let mut script = std::process::Command::new(repository(RELEASED_GUIDES));
    let output = script.arg(argument).output().expect("the script");
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
}

/// Returns the commands of a page with their answers.
fn transcript(page: &str) -> Vec<(String, String)> {
    let examples = examples(page).into_iter();
    Vec::from_iter(examples.map(|example| (example.command, example.answer)))
}

#[test(long, needs = released_guides("--available"))]
async fn guides_of_the_last_release_still_work() {
    require_tools();
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path().to_str().expect("a path");
    released_guides(directory).unwrap_or_else(|complaint| panic!("{complaint}"));
    let guides = pages(directory);
    assert!(!guides.is_empty(), "the guides are not found");

    let current = Vec::from_iter(pages(GUIDES).iter().map(|guide| transcript(guide)));
    for guide in guides {
        if !current.contains(&transcript(&guide)) {
            check_guide(&guide).await;
        }
    }
}

#[test(long, needs = namespaces())]
async fn guides_work_on_native_nodes_or_are_refused() {
    require_tools();
    for guide in pages(GUIDES) {
        let mut examples = examples(&guide);
        let mut is_marked = false;
        for example in &mut examples {
            // The command line prints a refusal to stderr.
            if example.docker_mark.is_some() {
                example.command = format!("{{ {}}} 2>&1\n", example.command);
                is_marked = true;
            }
        }
        let tokens = Tokens::new();
        let cluster = start_node(Executor::Native, &mut examples, &tokens).await;

        let began = Instant::now();
        let answered = run(&examples, cluster.client(1).url()).await;
        let is_prompt = began.elapsed() < REFUSAL_TIMEOUT;
        assert!(is_prompt || !is_marked, "{guide} waits for a marked step");
        compare(&examples, answered, true);
    }
}

#[test]
async fn example_of_links_works() {
    require_tools();
    let cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1).slots(1)).await;
    check(&examples(LINKS), &cluster).await;
}

#[test]
fn every_page_with_examples_is_run() {
    let mut others = pages("docs");
    others.insert("README.md".to_owned());
    others.remove(AUTHENTICATION);
    others.remove(LINKS);
    others.retain(|page| !PAGES.contains(&page.as_str()) && !page.starts_with(GUIDES));
    others.retain(|page| !examples(page).is_empty());
    assert!(others.is_empty(), "pages to add to PAGES: {others:?}");
}

/// Runs the examples that need tokens, and returns their calls.
async fn check_authentication() -> BTreeSet<Call> {
    let tokens = quorun_tests::Tokens::new();
    let admin = tokens.draw("root", "admin", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&admin)).await;
    let mut examples = examples(AUTHENTICATION);
    examples[0]
        .command
        .insert_str(0, &format!("export QUORUN_TOKEN={admin}\n"));
    check(&examples, &cluster).await;
    made(&cluster).await
}

#[test]
async fn documented_examples_work_and_cover_every_call() {
    require_tools();
    let cluster = Cluster::of_processes().await;
    let examples: Vec<_> = PAGES.into_iter().flat_map(examples).collect();
    assert!(examples.len() > 40, "the examples are not found");
    check(&examples, &cluster).await;
    let output = run_readme(&cluster, "## A first job").await;
    for part in ["45\n", "hello world\n", "\"stdout\":\"hello\\n\""] {
        assert!(
            output.contains(part),
            "the first job of the README: {output}"
        );
    }
    let output = run_readme(&cluster, "## A first session").await;
    assert_eq!(output, "accepted\n[{\"text/plain\":\"42\"}]\n");
    let all = calls();
    let mut made = made(&cluster).await;
    made.extend(check_authentication().await);
    let without: Vec<_> = all.difference(&made).collect();
    assert!(without.is_empty(), "calls without an example: {without:?}");
    assert!(all.len() >= 28, "{all:?}");
}

#[test]
async fn table_of_limits_has_the_defaults_and_maxima() {
    let page = std::fs::read_to_string(repository("docs/reference/limits.md")).expect("the page");
    let (_, table) = page.split_once("| limit | default |").expect("the table");
    let rows = table.lines().skip(2).take_while(|row| !row.is_empty());
    let cluster = Cluster::of_processes().await;
    let client = cluster.client(1);
    let python = client.get("/v1/languages/python").await.expect(200);
    let mut names = BTreeSet::new();
    for row in rows {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let name = cells[1].trim_matches('`');
        let number = |cell: &str| cell.split(';').next()?.parse::<u64>().ok();
        assert_eq!(python["limits"][name].as_u64(), number(cells[2]), "{row}");
        let maximum = number(cells[3]).expect("a maximum");
        let job = json!({"language": "python", "source": "pass", "limits": {name: maximum + 1}});
        let refusal = client.post_json("/v1/jobs", &job).await.expect(422);
        assert_eq!(refusal["limit"], maximum, "{row}");
        names.insert(name);
    }
    let limits = python["limits"].as_object().expect("limits");
    let is_listed = |name: &String| names.contains(name.as_str());
    assert!(limits.keys().all(is_listed), "{limits:?}");
}

#[test]
fn dots_match_anything_and_all_else_must_match() {
    for (page, answer) in [
        ("a…c", "abbc"),
        ("…", ""),
        ("a\n…\nd", "a\nb\nc\nd\n"),
        ("{\"a\": 1, …}", "{\"b\":2,\"a\":1}"),
        ("{\"a\": …}", "{\"a\":[1]}"),
        ("{\"a\": \"x…\"}", "{\"a\":\"xyz\"}"),
        ("{…}", "{}"),
        ("[1, …]", "[1,2,3]"),
        ("[…, {\"a\": \"…\"}]", "[1,{\"a\":\"}\\\"{\"}]"),
        (
            "HTTP/1.1 200 OK\nb: …\n\nx",
            "HTTP/1.1 200 OK\r\na: 1\r\nb: 2\r\n\r\nx",
        ),
        ("data: {\"b\": 1, \"a\": 2}", "data: {\"a\":2,\"b\":1}"),
    ] {
        assert!(answers(page, answer), "{page} {answer}");
    }
    for (page, answer) in [
        ("a…c", "abb"),
        ("a", "ab"),
        ("a\n…\nd", "a\nb"),
        ("{\"a\": 1, …}", "{\"b\":2,\"a\":2}"),
        ("{\"a\": 1}", "{\"b\":2,\"a\":1}"),
        ("{\"a\": 1, …}", "{}"),
        ("[1, …]", "[2,1]"),
        ("[1]", "[1,2]"),
        ("HTTP/1.1 200 OK\nb: 2", "HTTP/1.1 200 OK\r\na: 1\r\n\r\n"),
        ("HTTP/1.1 200 OK", "HTTP/1.1 404 Not Found\r\n\r\n"),
    ] {
        assert!(!answers(page, answer), "{page} {answer}");
    }
}
