//! The program and the requests of a `javac` that keeps running. `sandbox/harness/Compiler.java`
//! describes the messages.

use bytes::{BufMut, Bytes};
use quorun_model::{JobSpec, Language};

use super::{TYPED_HARNESS, UNTYPED_HARNESS, junit};
use crate::harness::harness;

/// Name of the server's source.
pub const FILE: &str = "Compiler.java";
/// The server's source.
pub const SOURCE: &str = harness!("Compiler.java").source;
/// Command that compiles and starts the server.
pub const COMMAND: [&str; 3] = ["sh", "-c", harness!("compiler.sh").source];

/// The compilation of a job.
#[derive(Debug)]
pub struct Request {
    /// Message to the server.
    pub message: Vec<u8>,
    /// Names and contents of the files that no compiler reads. The server does not get them.
    pub data: Vec<(String, Bytes)>,
}

/// Returns the request for a job, if its command is `javac` with nothing but inline sources.
#[must_use]
pub fn request(language: &Language, spec: &JobSpec) -> Option<Request> {
    let mut arguments = arguments(language, spec)?;

    // A harness is larger than most programs, so the server compiles it only once.
    let harness = [TYPED_HARNESS, UNTYPED_HARNESS, &[junit::RUNNER]]
        .into_iter()
        .find(|parts| parts.iter().all(|part| spec.files.contains(&part.file())))
        .unwrap_or_default();

    let mut files = Vec::new();
    let mut harness_files = Vec::new();
    let mut data = Vec::new();
    for file in &spec.files {
        let content = file.content.inline()?;
        let parts = [file.name.as_bytes(), content];
        if harness.iter().any(|part| part.path == file.name) {
            arguments.retain(|word| word.trim_start_matches("./") != file.name);
            harness_files.extend(parts);
        } else if is_plain_source(&file.name) {
            files.extend(parts);
        } else if is_data(&file.name) {
            data.push((file.name.clone(), Bytes::copy_from_slice(content)));
        } else {
            return None;
        }
    }

    let arguments = Vec::from_iter(arguments.iter().map(String::as_bytes));
    let mut message = Vec::new();
    for list in [arguments, files, harness_files] {
        message.put_u32(list.len().try_into().ok()?);
        for item in list {
            message.put_u32(item.len().try_into().ok()?);
            message.put_slice(item);
        }
    }
    Some(Request { message, data })
}

/// Returns the arguments of `javac`, if none of them can lead it to code of the job.
fn arguments(language: &Language, spec: &JobSpec) -> Option<Vec<String>> {
    // Those of the language only tune the start of the JVM.
    let is_for_jvm = |word: &String| word.starts_with("-J-X");
    let command = language.compile_command(&spec.entrypoint, &spec.files, &spec.compile_args)?;
    let mut words = command.into_iter().filter(|word| !is_for_jvm(word));
    if words.next()? != "javac" || spec.compile_args.iter().any(is_for_jvm) {
        return None;
    }

    let mut arguments = Vec::new();
    for (name, value) in &language.env {
        match name.as_str() {
            "CLASSPATH" => {
                let classpath = junit::classpath_of_sources(value, &spec.files)?;
                arguments.extend(["-cp", classpath].map(str::to_owned));
            }
            "QUORUN_SUBTESTS" => {}
            _ => return None,
        }
    }
    while let Some(word) = words.next() {
        match word.as_str() {
            "-d" => arguments.extend([word, words.next().filter(|directory| directory == ".")?]),
            "-proc:none" | "-g" => arguments.push(word),
            name if is_plain_source(name) => arguments.push(word),
            _ => return None,
        }
    }
    Some(arguments)
}

/// Returns whether the compiler ignores a file with this name.
fn is_data(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let extensions = [".java", ".class", ".jar"];
    !extensions.iter().any(|end| name.ends_with(end))
        && !name.contains("meta-inf/")
        && !name.contains(".class/")
}

/// Returns whether a name is that of a source in the job's directory, and cannot be taken for an option.
fn is_plain_source(name: &str) -> bool {
    name.strip_suffix(".java")
        .is_some_and(|stem| !stem.starts_with(['-', '@', '/']) && !stem.contains(".."))
}
