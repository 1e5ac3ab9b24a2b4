//! Languages of the extra images. Nodes offer those whose image the engine has; the others are
//! ignored here.

use std::collections::BTreeSet;
use std::process::Command;

use quorun_tests::{Client, Cluster, Executor, Plan, eventually};
use serde_json::json;

use crate::clients::other_apis::table;

/// Input of the programs that add two numbers, unless theirs says otherwise.
const NUMBERS: &str = "3 4\n";

fn file_of_languages() -> toml::Table {
    let text = include_str!("../../../../sandbox/extra/languages.toml");
    toml::from_str(text).expect("the file of languages")
}

/// Returns the languages of an image with their entries.
fn of_image(name: &str) -> (String, Vec<toml::Value>) {
    let file = file_of_languages();
    let default = file["image"].as_str().expect("an image").to_owned();
    let image = default.replace("-light:", &format!("-{name}:"));
    let all = file["language"].as_array().expect("languages").iter();
    let image_of = |language: &toml::Value| {
        let own = language.get("image").and_then(toml::Value::as_str);
        own.unwrap_or(&default).to_owned()
    };
    let languages: Vec<_> = all.filter(|l| image_of(l) == image).cloned().collect();
    assert!(!languages.is_empty(), "no language has the image {image}");
    (image, languages)
}

/// Runs the programs of `extra.toml` in a language. Returns what was wrong.
async fn check(client: &Client, language: &toml::Value) -> Vec<String> {
    let text = |value: Option<&toml::Value>| Some(value?.as_str().expect("a text").to_owned());
    let name = language["name"].as_str().expect("a name");
    let programs: toml::Table = toml::from_str(include_str!("extra.toml")).expect("the programs");
    let programs = programs[name].as_table().expect("programs");
    let stdin = text(programs.get("stdin")).unwrap_or_else(|| NUMBERS.to_owned());
    let mut runs = vec![
        (text(language.get("example")), "accepted", Some("hello\n")),
        (text(programs.get("sum")), "accepted", Some("7\n")),
        (text(programs.get("crash")), "runtime_error", None),
    ];
    if language.get("compile").is_some() || programs.contains_key("mistake") {
        runs.push((text(programs.get("mistake")), "compile_error", None));
    }
    if programs.contains_key("forked") {
        runs.push((text(programs.get("forked")), "accepted", Some("true\n")));
    }
    // A test framework reports on stderr.
    let reports = programs.contains_key("reports");
    let mut wrong = Vec::new();
    for (source, verdict, stdout) in runs {
        // The host may be busy. All other limits are those of the language.
        let done = client
            .run(&json!({
                "language": name, "source": source.expect("a program"), "stdin": stdin,
                "limits": { "cpu_ms": 20_000, "wall_ms": 60_000 },
            }))
            .await;
        let quiet = reports || done["stderr"] == "";
        let printed = stdout.is_none_or(|stdout| done["stdout"] == stdout && quiet);
        if done["verdict"] != verdict || !printed {
            wrong.push(format!("{name}: expected {verdict} {stdout:?}: {done}"));
        }
    }
    wrong
}

/// Checks that the engine has an image.
pub fn is_built(name: &str) -> Result<(), String> {
    let (image, _) = of_image(name);
    match Command::new("docker")
        .args(["image", "inspect", &image])
        .output()
    {
        Ok(output) if output.status.success() => Ok(()),
        _ => Err(format!("the image {image} is not built")),
    }
}

/// Runs the programs of all languages of an image.
async fn of(name: &str) {
    let (_, languages) = of_image(name);
    let cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1)).await;
    let client = cluster.any();
    let mut wrong = Vec::new();
    for language in &languages {
        let path = format!(
            "/v1/languages/{}",
            language["name"].as_str().expect("a name")
        );
        eventually(&format!("{path} is offered"), async || {
            let answer = client.get(&path).await;
            (answer.status == 200).then_some(()).ok_or(answer.text())
        })
        .await;
        wrong.extend(check(client, language).await);
    }
    let directory = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/clients/other_apis/images"
    );
    if let Ok(table) = std::fs::read_to_string(format!("{directory}/{name}.txt")) {
        table::check(client, &table, &[]).await;
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

/// Defines a test for each image.
macro_rules! each_image {
    ($($name:ident),+ $(,)?) => {
        $(
            #[test(needs = is_built(stringify!($name)))]
            async fn $name() {
                of(stringify!($name)).await;
            }
        )+

        #[test]
        fn every_image_is_tested() {
            let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../sandbox/extra");
            let entries = std::fs::read_dir(directory).expect("the images").map(|entry| entry.expect("an entry"));
            let images = entries.filter(|entry| entry.path().is_dir());
            let images: BTreeSet<String> = images.map(|entry| entry.file_name().into_string().expect("a name")).collect();
            assert_eq!(images, BTreeSet::from([$(stringify!($name).to_owned()),+]));
        }
    };
}

each_image!(
    data, dotnet, haskell, jest, julia, jvm, light, nim, racket, science, swift, zig
);

/// A job in a language without image is rejected with the name of the image.
#[test]
async fn unknown_language_names_its_image() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let (image, _) = of_image("jvm");
    let job = json!({ "language": "kt", "source": "fun main() {}" });
    let answer = cluster.any().post_json("/v1/jobs", &job).await;
    assert_eq!(answer.status, 404);
    let body = answer.text();
    assert!(
        body.contains("unknown-language") && body.contains(&image),
        "{body}"
    );
}
