//! The program and the requests of a `javac` that keeps running. `sandbox/harness/Compiler.java`
//! describes the messages.

use bytes::BufMut;
use quorun_model::{JobSpec, Language};

use super::{TYPED_HARNESS, UNTYPED_HARNESS};
use crate::harness::harness;

/// Name of the server's source.
pub const FILE: &str = "Compiler.java";
/// The server's source.
pub const SOURCE: &str = harness!("Compiler.java").source;
/// Command that compiles and starts the server.
pub const COMMAND: [&str; 3] = ["sh", "-c", harness!("compiler.sh").source];

/// Returns the request for a job, if its command is `javac` with nothing but inline sources.
#[must_use]
pub fn request(language: &Language, spec: &JobSpec) -> Option<Vec<u8>> {
    let command = language.compile_command(&spec.entrypoint, &spec.files, &[])?;
    let (compiler, words) = command.split_first()?;
    if compiler != "javac" || !spec.compile_args.is_empty() || !language.env.is_empty() {
        return None;
    }

    let mut arguments = Vec::new();
    // The others tune the start of the JVM.
    for word in words.iter().filter(|word| !word.starts_with("-J-X")) {
        if !matches!(word.as_str(), "-proc:none" | "-g") && !is_plain_source(word) {
            return None;
        }
        arguments.push(word.as_bytes());
    }

    // A harness is larger than most programs, so the server compiles it only once.
    let harness = [TYPED_HARNESS, UNTYPED_HARNESS]
        .into_iter()
        .find(|parts| parts.iter().all(|part| spec.files.contains(&part.file())))
        .unwrap_or_default();

    let mut files = Vec::new();
    let mut harness_files = Vec::new();
    for file in &spec.files {
        if !is_plain_source(&file.name) {
            return None;
        }
        let parts = [file.name.as_bytes(), file.content.inline()?];
        if harness.iter().any(|part| part.path == file.name) {
            arguments.retain(|word| *word != file.name.as_bytes());
            harness_files.extend(parts);
        } else {
            files.extend(parts);
        }
    }

    let mut message = Vec::new();
    for list in [arguments, files, harness_files] {
        message.put_u32(list.len().try_into().ok()?);
        for item in list {
            message.put_u32(item.len().try_into().ok()?);
            message.put_slice(item);
        }
    }
    Some(message)
}

/// Returns whether a name is that of a source in the job's directory, and cannot be taken for an option.
fn is_plain_source(name: &str) -> bool {
    name.strip_suffix(".java")
        .is_some_and(|stem| !stem.starts_with(['-', '@', '/']) && !stem.contains(".."))
}
