//! The statement of a problem with its pictures, and its starter files.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Component, Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::Method;
use quorun_api::language::LanguageList;
use quorun_api::problems::MAX_PICTURES;
use quorun_api::submission::MAX_FILES;
use quorun_client::Client;
use quorun_client::error::usage;
use quorun_client::target::Target;
use quorun_text::statement::{Picture, format_of, pictures};
use serde_json::Value;

use crate::pages::problem_path;
use crate::printable;
use crate::run::job;
use crate::text_files::TextArgs;

/// Reads a file by the path of a statement and the path from its directory. Returns nothing if there is none.
pub type Beside<'a> = &'a dyn Fn(&str, &str) -> anyhow::Result<Option<Vec<u8>>>;

/// Adds the statement from the file with this path to a problem, and warns of each picture that it lacks.
pub fn add_statement(problem: &mut Value, path: &str, text: &str, beside: Beside<'_>) {
    problem["statement"] = text.into();
    let format = format_of(path);
    if let Some(format) = format {
        problem["statement_format"] = format.into();
    }
    let mut files = BTreeMap::new();
    for picture in pictures(text, format) {
        if let Err(error) = add_picture(&mut files, path, &picture, beside) {
            let warning = format!("the picture {} is not shown: {error:#}", picture.source);
            eprintln!("warning: {}", printable::line(&warning));
        }
    }
    if !files.is_empty() {
        let files = files.iter().map(|(name, own)| job::file(name, own, None));
        problem["pictures"] = files.collect();
    }
}

fn add_picture(
    files: &mut BTreeMap<String, Vec<u8>>,
    statement: &str,
    picture: &Picture,
    beside: Beside<'_>,
) -> anyhow::Result<()> {
    let mut places = picture.places.iter();
    let found = places.find_map(|(path, name)| Some((name, beside(statement, path).transpose()?)));
    let (name, content) =
        found.context("it is not a PNG, JPEG, GIF, WebP or SVG file beside the statement")?;
    let content = content?;
    if let Some(known) = files.get(name) {
        ensure!(*known == content, "another one has the name {name}");
        return Ok(());
    }
    ensure!(!name.starts_with('-'), "its name begins with -");
    let size: usize = files.values().map(Vec::len).sum();
    ensure!(
        size + content.len() <= MAX_PICTURES && files.len() < MAX_FILES,
        "a statement has up to {MAX_FILES} pictures, with {} MiB in all",
        MAX_PICTURES >> 20
    );
    files.insert(name.clone(), content);
    Ok(())
}

/// Reads a file of this host. It must be within the statement's directory, so that a stranger's
/// statement cannot upload other files.
pub fn local_file(statement: &str, path: &str) -> anyhow::Result<Option<Vec<u8>>> {
    let statement = std::path::absolute(statement)?;
    let directory = statement.parent().unwrap_or(&statement).canonicalize()?;
    let Some(file) = directory
        .join(path)
        .canonicalize()
        .ok()
        .filter(|own| own.is_file())
    else {
        return Ok(None);
    };
    ensure!(
        file.starts_with(&directory),
        "it is outside the statement's directory"
    );
    job::read(&file).map(Some)
}

/// Returns the path and the text of a statement.
pub fn read_statement(path: &Path, text: TextArgs) -> anyhow::Result<(String, String)> {
    let text = text.read(path).map_err(|error| usage(&error))?;
    Ok((path.to_string_lossy().into_owned(), text))
}

/// Rejects a starter directory that has one of the `secrets` in it, such as the hidden tests.
pub fn check_starter<'a>(
    starter: &[PathBuf],
    secrets: impl Iterator<Item = &'a Path>,
) -> anyhow::Result<()> {
    for secret in secrets {
        let Ok(whole) = secret.canonicalize() else {
            continue;
        };
        // A refactoring can begin with its solution, which the validation refuses unless that is permitted.
        let has_it = |path: &&PathBuf| {
            path.canonicalize()
                .is_ok_and(|own| own != whole && whole.starts_with(own))
        };
        if let Some(path) = starter.iter().find(has_it) {
            return Err(usage(&anyhow!(
                "--starter {} would show {} to everybody; name the starter files, or move them into their own directory",
                path.display(),
                secret.display()
            )));
        }
    }
    Ok(())
}

/// Returns the starter files at these paths.
pub fn read_starter(paths: &[PathBuf], text: TextArgs) -> anyhow::Result<Vec<Value>> {
    let mut files = Vec::new();
    for (name, content) in job::beside(paths)? {
        let text = text.source_or_data(&name, &content)?;
        files.push(job::file(&name, &content, text.as_deref()));
    }
    Ok(files)
}

/// A problem to begin with.
#[derive(Debug, clap::Args)]
pub struct StartArgs {
    /// Name of the problem; OWNER/NAME for one that is shared with you
    name: String,
    /// Directory for the starter files. Existing files are not overwritten
    #[arg(default_value = ".")]
    directory: PathBuf,
    /// Language of the starter code, for a problem with a signature
    #[arg(long, value_name = "NAME")]
    lang: Option<String>,
    #[command(flatten)]
    target: Target,
}

pub async fn start(args: &StartArgs) -> anyhow::Result<ExitCode> {
    let path = problem_path(&args.name, "include=content");
    let client = args.target.client()?;
    let problem: Value = client.ask(Method::GET, &path, None).await?;
    let content = &problem["content"];
    for file in &starter_files(&client, &problem, args.lang.as_deref()).await? {
        let name = file["name"].as_str().unwrap_or_default();
        let label = printable::line(name);
        let done = save(&args.directory, name, file).with_context(|| label.to_string())?;
        eprintln!("quorun: {label} {done}");
    }
    if args.target.json {
        println!("{problem:#}");
    } else if let Some(statement) = content["statement"].as_str() {
        println!("{}", printable::lines(statement.trim_end()));
        if content["pictures"].is_array() {
            eprintln!("quorun: the console shows this statement with its pictures");
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the author's starter files, and the starter that the signature gives for the language
/// `asked` unless one of these files is in that language.
async fn starter_files(
    client: &Client,
    problem: &Value,
    asked: Option<&str>,
) -> anyhow::Result<Vec<Value>> {
    let mut files = problem["content"]["starter"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let generated = problem["starters"].as_object().into_iter().flatten();
    let names = Vec::from_iter(generated.map(|(name, _)| name.as_str()));
    let choice = format!("--lang takes {}", printable::line(&names.join(", ")));
    let asked = match (asked, &names[..]) {
        (Some(name), _) | (None, &[name]) => name,
        (None, []) => return Ok(files),
        (None, _) => {
            eprintln!("quorun: for starter code, {choice}");
            return Ok(files);
        }
    };
    let missing = || {
        let reason = if names.is_empty() {
            "it has no signature"
        } else {
            &choice
        };
        usage(&anyhow!("the problem has no starter in {asked}; {reason}"))
    };

    let list: LanguageList = client.ask(Method::GET, job::LANGUAGES, None).await?;
    let language = job::find(&list.languages, Some(asked), Path::new(""))?.ok_or_else(missing)?;
    let is_in_language = |file: &Value| {
        let name = Path::new(file["name"].as_str().unwrap_or_default());
        name.extension() == Path::new(&language.source).extension()
    };
    if !files.iter().any(is_in_language) {
        let source = problem["starters"][&language.name]
            .as_str()
            .ok_or_else(missing)?;
        files.push(job::file(&language.source, &[], Some(source)));
    }
    Ok(files)
}

/// Writes a starter file unless it exists, and says what has happened.
fn save(directory: &Path, name: &str, file: &Value) -> anyhow::Result<&'static str> {
    // Editors and git run what some hidden files say.
    let is_plain = |part: Component<'_>| matches!(part, Component::Normal(own) if !own.to_string_lossy().starts_with('.'));
    if !Path::new(name).components().all(is_plain) {
        return Ok("is left out: it is hidden, or outside the directory");
    }
    let bytes = match file["content_base64"].as_str() {
        Some(encoded) => BASE64.decode(encoded)?,
        None => file["content"].as_str().unwrap_or_default().into(),
    };
    let path = directory.join(name);
    std::fs::create_dir_all(path.parent().unwrap_or(directory))?;
    match std::fs::File::create_new(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            Ok("already exists and was not overwritten")
        }
        created => {
            created?.write_all(&bytes)?;
            Ok("is written")
        }
    }
}
