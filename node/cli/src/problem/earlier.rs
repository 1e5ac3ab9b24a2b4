//! The stored version of a problem, on which `put`, `push` and `edit` build.

use anyhow::anyhow;
use http::{Method, StatusCode, header};
use quorun_api::problems::Problem;
use quorun_client::error::ErrorResponse;
use quorun_client::{Client, parse};
use serde_json::Value;

use super::stale::{self, Extent, is_set};
use crate::printable;
use crate::run::validation::Destination;
use crate::run::visibility::{self, Visible, list, name};

/// Fields whose members are kept and dropped one by one.
const NESTED: [&str; 2] = ["limits", "unit_tests"];
/// Fields that go without saying beside another one.
const IMPLIED: [&str; 3] = ["accept_any_output", "keep_solution", "statement_format"];

/// The stored problem on which a command builds, if there is one.
pub struct Earlier {
    path: String,
    /// The problem without its content, if there is one that can be read.
    pub problem: Option<Problem>,
    content: Value,
    /// True if the command keeps nothing of it.
    is_replaced: bool,
}

impl Earlier {
    /// Reads the problem at this API path, which must exist.
    pub async fn read(client: &Client, path: String) -> anyhow::Result<Self> {
        let query = format!("{path}?include=content");
        let problem = client.ask(Method::GET, &query, None).await?;
        Ok(Self::new(path, Some(problem), false))
    }

    /// Reads the problem at this API path, if there is one.
    pub async fn find(client: &Client, path: String, is_replaced: bool) -> anyhow::Result<Self> {
        let query = format!("{path}?include=content");
        let (status, body) = client.json(Method::GET, &query, None).await?;
        if status.is_success() {
            return Ok(Self::new(path, Some(parse(&body)?), is_replaced));
        }

        // A problem whose manifest is lost must remain replaceable.
        if body["type"] == "urn:quorun:error:file-unavailable" {
            if !is_replaced {
                return Err(anyhow!(
                    "the stored problem cannot be read, so nothing of it can be kept; add --replace"
                ));
            }
        } else if status != StatusCode::NOT_FOUND {
            return Err(ErrorResponse::new(status, body).into());
        }
        Ok(Self::new(path, None, is_replaced))
    }

    fn new(path: String, mut problem: Option<Problem>, is_replaced: bool) -> Self {
        let content = problem.as_mut().and_then(|own| own.content.take());
        Self {
            path,
            problem,
            content: content.unwrap_or_default(),
            is_replaced,
        }
    }

    /// Returns the content that a request is merged into, or null.
    pub fn kept(&self) -> &Value {
        if self.is_replaced {
            &Value::Null
        } else {
            &self.content
        }
    }

    /// Hides the tests of a request that the problem hides, unless `--visible` decides.
    pub fn keep_hidden(&self, request: &mut Value, visible: Option<Visible>) {
        if visible.is_none() {
            let names = visibility::keep_hidden(request, &self.content);
            say("hidden as before, unless you give --visible", &names);
        } else if let Some(Value::Array(cases)) = request.get_mut("tests") {
            // The cluster keeps a case hidden that lacks this field.
            for case in cases.iter_mut().filter(|case| case["hidden"].is_null()) {
                case["hidden"] = false.into();
            }
        }
    }

    /// Makes a request remove the parts that do not fit it.
    pub fn remove_stale(&self, request: &mut Value, extent: Extent) {
        if !self.kept().is_null() {
            stale::remove(request, self.kept(), extent);
        }
    }

    /// Returns the destination of a request that fails if the problem has changed meanwhile.
    pub fn destination(&self) -> Destination<'_> {
        let precondition = match &self.problem {
            Some(problem) => problem.etag.as_deref().map(|tag| (header::IF_MATCH, tag)),
            None if self.is_replaced => None,
            None => Some((header::IF_NONE_MATCH, "*")),
        };
        Destination {
            path: &self.path,
            precondition,
            patched: Some(self.kept()).filter(|content| !content.is_null()),
        }
    }

    /// Says what a request has dropped. The cluster does that for a replacement.
    pub fn report_dropped(&self, request: &Value) {
        let mut dropped = self.parts(request, |new| new.is_some_and(Value::is_null));
        if self.is_replaced
            && self.content["keep_programs"] == false
            && request["keep_programs"] != false
        {
            dropped.push("keep_programs: false".to_owned());
        }

        let tests = &request["unit_tests"];
        let files = [list(&tests["hidden_files"]), list(&tests["files"])].concat();
        for (member, kind) in [("files", "test"), ("hidden_files", "hidden")] {
            if tests[member].is_array() {
                let old = list(&self.content["unit_tests"][member]).iter().map(name);
                let lost = old.filter(|old| files.iter().all(|file| name(file) != *old));
                dropped.extend(lost.map(|name| format!("the {kind} file {name}")));
            }
        }
        say("dropped from the earlier version", &dropped);
    }

    /// Says what a request has kept without naming it.
    pub fn report_kept(&self, request: &Value) {
        let kept = self.parts(request, |new| new.is_none());
        say(
            "kept from the earlier version, unless you give --replace",
            &kept,
        );
    }

    /// Returns the names of the parts for which a request has a certain value, or none.
    fn parts(&self, request: &Value, is_meant: impl Fn(Option<&Value>) -> bool) -> Vec<String> {
        let mut names = Vec::new();
        for (field, old) in self.kept().as_object().into_iter().flatten() {
            if NESTED.contains(&field.as_str()) && request[field].is_object() {
                for (member, old) in old.as_object().into_iter().flatten() {
                    if is_set(member, old) && is_meant(request[field].get(member)) {
                        names.push(format!("{field}.{member}"));
                    }
                }
            } else if is_set(field, old)
                && !IMPLIED.contains(&field.as_str())
                && is_meant(request.get(field))
            {
                names.push(field.clone());
            }
        }
        names
    }
}

/// Prints a line about some parts, if there are any.
pub fn say(what: &str, names: &[String]) {
    if !names.is_empty() {
        eprintln!("quorun: {what}: {}", printable::line(&names.join(", ")));
    }
}

/// Prints how many of the tests in a request are visible.
pub fn report_visible(request: &Value) {
    if let Some(cases) = request["tests"].as_array() {
        let visible = cases.iter().filter(|case| case["hidden"] != true).count();
        let noun = if cases.len() == 1 { "test" } else { "tests" };
        eprintln!("quorun: {} {noun}, {visible} visible", cases.len());
    }
    let hidden = list(&request["unit_tests"]["hidden_files"]).iter();
    say(
        "hidden files",
        &Vec::from_iter(hidden.map(|file| name(file).to_owned())),
    );
}
