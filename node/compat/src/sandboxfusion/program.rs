//! Files of a program, named and completed as SandboxFusion does it.

use quorun_engine::submission::{Draft, DraftFile};
use quorun_model::Language;

use super::languages::Runner;
use crate::dialects::words;
use crate::languages::or_blank;

/// Returns a draft with the files and commands of a program. `name` is that of the runner.
pub fn draft(
    name: &str,
    runner: &Runner,
    language: &Language,
    mut code: String,
    mut files: Vec<DraftFile>,
) -> Draft {
    let mut source = runner.source.as_ref().unwrap_or(&language.source).clone();
    let mut compile_args = Vec::new();
    match name {
        "php" => {
            let text = code.trim_start();
            let tag = if text.starts_with("<?php") {
                ""
            } else {
                "<?php\n"
            };
            code = format!("{tag}{text}");
        }
        // Headers among the files may use OpenSSL too.
        "cpp" if code.contains("openssl/") || !files.is_empty() => {
            compile_args = words("-lssl -lcrypto");
        }
        "typescript" => {
            let names = files.iter().map(|file| file.name.clone());
            compile_args.extend(names.filter(|name| name.rsplit('.').next() == Some("ts")));
        }
        // The files are the whole program, and may have a Main.java.
        "junit" if code.is_empty() => "no-code".clone_into(&mut source),
        "junit" => source = format!("{}.java", public_class(&code).unwrap_or("Main")),
        _ => {}
    }
    // Java files are called like their class. Other programs do not know their name, and may have a
    // file with it.
    while language.name != "java" && files.iter().any(|file| file.name == source) {
        source.insert(0, 'x');
    }
    files.retain(|file| file.name != source);
    files.insert(0, DraftFile::spill(source, or_blank(code, &language.name)));
    Draft {
        language: language.name.clone(),
        files,
        compile_args,
        commands: runner.commands(language),
        ..Draft::default()
    }
}

/// Returns the name of the first public class in Java code.
fn public_class(code: &str) -> Option<&str> {
    let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
    let mut words = words.filter(|word| !matches!(*word, "" | "abstract" | "final"));
    let mut previous = "";
    words.find(|word| (std::mem::replace(&mut previous, word), *word) == ("public", "class"))?;
    words.next()
}
