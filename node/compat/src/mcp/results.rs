//! Results of tools.
//!
//! A result of a program has a text and `structuredContent`. Clients show a model only one of them,
//! so each says everything.

use quorun_api::words::LimitKind;
use quorun_engine::jobs::Details;
use quorun_model::Verdict;
use quorun_sessions::RunReport;
use serde::Serialize;
use serde_json::{Value, json};

use crate::losses;

/// Number of characters that are kept of a long text, at its beginning and at its end each.
const KEPT: usize = 4_000;

/// Returns a result that consists of a text.
pub fn text(text: &str, is_error: bool) -> Value {
    json!({ "content": [{ "type": "text", "text": text }], "isError": is_error })
}

/// Removes the middle of a long text, because models pay for it.
pub fn shortened(text: &str) -> String {
    let count = text.chars().count();
    if count <= 2 * KEPT {
        return text.to_owned();
    }
    let end = text
        .char_indices()
        .nth(count - KEPT)
        .map_or(text.len(), |(at, _)| at);
    let beginning: String = text.chars().take(KEPT).collect();
    let left_out = count - 2 * KEPT;
    format!(
        "{beginning}\n[{left_out} characters left out]\n{}",
        &text[end..]
    )
}

/// What a model learns about a program. Its fields are those of `structuredContent`.
#[derive(Serialize)]
struct Report {
    verdict: Option<&'static str>,
    exit_code: Option<i32>,
    stdout: String,
    stderr: String,
    truncated: bool,
    job_id: String,
    /// Output of the compiler.
    #[serde(skip_serializing_if = "String::is_empty")]
    compiler: String,
    /// Explanation of the verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    /// Value of the last expression, and whatever else the code has displayed as text.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    results: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    traceback: Option<String>,
    /// What was lost or is not shown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

impl Report {
    fn new(details: &Details) -> Self {
        let (outcome, output) = (details.job.outcome.as_ref(), &details.output);
        let readable = |bytes: &[u8]| shortened(&String::from_utf8_lossy(bytes));
        let compile = output.compile.as_ref();
        let compiler = compile.map(|compile| [&compile.stdout[..], &compile.stderr[..]].concat());
        Self {
            verdict: outcome.map(|outcome| outcome.verdict.as_str()),
            exit_code: outcome.and_then(|outcome| outcome.exit_code),
            stdout: readable(&output.stdout),
            stderr: readable(&output.stderr),
            truncated: output.stdout_truncated || output.stderr_truncated,
            job_id: details.job.id.to_string(),
            compiler: readable(&compiler.unwrap_or_default()),
            message: outcome.and_then(|outcome| outcome.message.clone()),
            results: Vec::new(),
            traceback: None,
            notes: Vec::from_iter(
                details
                    .awaited
                    .iter()
                    .map(|resource| format!("it waits for {resource}")),
            ),
        }
    }

    fn has_failed(&self) -> bool {
        self.verdict != Some(Verdict::Accepted.as_str())
    }

    fn text(&self) -> String {
        let streams = [
            ("", &self.stdout),
            ("[stderr]\n", &self.stderr),
            ("[compiler]\n", &self.compiler),
        ];
        let streams = streams.iter().filter(|(_, text)| !text.trim().is_empty());
        let mut parts: Vec<_> = streams
            .map(|(title, text)| format!("{title}{}", text.trim_end()))
            .collect();
        if let Some(verdict) = self.verdict.filter(|_| self.has_failed()) {
            let code = self.exit_code.map(|code| format!("exit code {code}"));
            let why = self.message.clone().or(code).unwrap_or_default();
            parts.push(format!("[{}: {why}]", verdict.replace('_', " ")));
        }
        parts.extend(self.results.iter().chain(&self.traceback).cloned());
        parts.extend(self.notes.iter().map(|note| format!("[{note}]")));
        if parts.is_empty() {
            return "[no output]".to_owned();
        }
        parts.join("\n")
    }

    fn into_result(self) -> Value {
        let mut result = text(&self.text(), self.has_failed());
        result["structuredContent"] = json!(self);
        result
    }
}

/// Returns the result of a program that has run.
pub fn of_job(details: &Details, note: Option<String>) -> Value {
    let mut report = Report::new(details);
    report.notes.extend(note);
    let notices = details.notices();
    report.notes.extend(notices.iter().map(ToString::to_string));
    report.into_result()
}

/// Returns the result of a run that a model follows with `process_output`.
pub fn of_process(run: &RunReport, details: &Details) -> Value {
    let mut notes = Vec::new();
    if details.job.is_repeated() {
        notes.push("the command was started again, because its container was lost; this is the output since then".to_owned());
    }
    notes.push(match details.job.outcome {
        Some(_) => "it has ended".to_owned(),
        None => "it is still running".to_owned(),
    });
    with_notes(run, details, notes)
}

/// Returns the result of a run that a model has waited for.
pub fn of_run(run: &RunReport, details: &Details) -> Value {
    let mut notes = Vec::new();
    if details.job.outcome.is_none()
        && let Some(id) = details.job.run_id()
    {
        let number = id.number;
        notes.push(format!(
            "it is still running; wait for it with process_output and the run {number}"
        ));
    }
    with_notes(run, details, notes)
}

fn with_notes(run: &RunReport, details: &Details, last_notes: Vec<String>) -> Value {
    let mut report = Report::new(details);
    let mut images = Vec::new();
    for shown in &run.results {
        match (shown.get("image/png"), shown.get("text/plain")) {
            (Some(image), _) => {
                images.push(json!({ "type": "image", "data": image, "mimeType": "image/png" }));
            }
            (None, Some(text)) => report.results.push(shortened(text)),
            (None, None) => {
                let kinds: Vec<_> = shown.keys().map(String::as_str).collect();
                report.notes.push(shortened(&format!(
                    "a result is not shown: {}",
                    kinds.join(", ")
                )));
            }
        }
    }
    report.traceback = run
        .errors
        .last()
        .map(|error| shortened(&error.traceback.concat()));
    if !images.is_empty() {
        let count = images.len();
        report.notes.push(format!(
            "images attached: {count}; some clients do not pass them on"
        ));
    }
    let losses = losses::of(run, details);
    report
        .notes
        .extend(losses.iter().map(|note| shortened(note)));
    for limit in &run.limits_reached {
        // Waiting for a processor breaks nothing, and without a host the sandbox has only a guess.
        let is_guess = limit.kind == LimitKind::Network && limit.host.is_none();
        if limit.kind != LimitKind::Cpus && !is_guess {
            report.notes.push(limit.text.clone());
        }
    }
    report.notes.extend(last_notes);

    let mut result = report.into_result();
    if details.job.outcome.is_none() {
        result["isError"] = false.into();
    }
    if let Some(content) = result["content"].as_array_mut() {
        content.extend(images);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_lose_their_middle() {
        assert_eq!(shortened("short"), "short");
        let long = "ä".repeat(KEPT) + "middle" + &"ö".repeat(KEPT);
        let short = shortened(&long);
        assert!(short.contains("\n[6 characters left out]\n"), "{short}");
        assert!(short.starts_with('ä') && short.ends_with('ö') && !short.contains("middle"));
    }
}
