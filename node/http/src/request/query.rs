//! Query parameters: validation of their names, and parsing of their values.
//!
//! The OpenAPI description of a call lists its parameters. A request with any other parameter is
//! rejected before its handler runs, because a misspelled filter would otherwise have no effect.
//! Pages for probes and people (`/healthz`, `/docs`) accept all parameters, because their clients
//! add their own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{MatchedPath, Query, Request};
use http::Method;
use utoipa::openapi::path::{Operation, ParameterIn};
use utoipa::openapi::{OpenApi, PathItem, RefOr};

use super::suggestions;
use crate::error::{ApiError, cut};

/// Maximum of `?wait=`, in seconds.
pub const MAX_WAIT_S: u64 = 300;
/// Maximum number of parameters in a request.
const MAX_PARAMETERS: usize = 100;
/// Maximum length of a parameter's name in an error, in characters.
const NAME: usize = 100;

/// Query as extracted for a handler.
pub type RawQuery = Result<Query<Vec<(String, String)>>, QueryRejection>;

/// Returns the error for a query that cannot be parsed.
fn query_is_wrong(error: &QueryRejection) -> ApiError {
    ApiError::invalid("query", error.body_text())
}

/// Names of the parameters that each call accepts, by route and method.
#[derive(Debug)]
pub struct KnownParameters(BTreeMap<String, Vec<(Method, Vec<String>)>>);

impl KnownParameters {
    /// Collects the parameters from the OpenAPI description.
    pub fn from_openapi(document: &mut OpenApi) -> Self {
        let mut known = BTreeMap::new();
        for (path, item) in &mut document.paths.paths {
            if !path.starts_with("/v1/") && !path.starts_with("/lang/") {
                continue;
            }
            let calls = operations(item).map(|(method, operation)| (method, parameters(operation)));
            known.insert(path.clone(), calls.collect());
        }
        Self(known)
    }

    /// Returns whether a request has `wake=false`, and so only observes its session. The query of a call
    /// that is not described belongs to another API, or to a session's server.
    pub(crate) fn is_observing(&self, request: &Request) -> Result<bool, ApiError> {
        let is_described = |route: &MatchedPath| self.0.contains_key(route.as_str());
        if !request
            .uri()
            .query()
            .is_some_and(|query| query.contains("wake"))
            || !request
                .extensions()
                .get::<MatchedPath>()
                .is_some_and(is_described)
        {
            return Ok(false);
        }
        let parameters = Parameters::new(Query::try_from_uri(request.uri()))?;
        Ok(parameters.flag("wake")? == Some(false))
    }

    /// Returns an error if a request has a parameter that its call does not accept.
    pub(crate) fn refuses(&self, request: &Request) -> Option<ApiError> {
        request.uri().query().filter(|query| !query.is_empty())?;
        let route = request.extensions().get::<MatchedPath>()?.as_str();
        let asks = match request.method() {
            &Method::HEAD => &Method::GET,
            method => method,
        };
        let calls = self.0.get(route)?.iter();
        let (_, known) = calls.clone().find(|(method, _)| method == asks)?;
        let query: RawQuery = Query::try_from_uri(request.uri());
        let Query(pairs) = match query {
            Ok(query) => query,
            Err(error) => return Some(query_is_wrong(&error)),
        };
        let (name, _) = pairs.into_iter().find(|(name, _)| !known.contains(name))?;
        let names: Vec<&str> = known.iter().map(String::as_str).collect();
        let meant =
            suggestions::field(&name, &names).map(|meant| format!("did you mean {meant}? "));
        let takes = match &names[..] {
            [] => "none".to_owned(),
            names => names.join(", "),
        };
        let detail = format!(
            "unknown parameter `{}`; {}{asks} {route} takes {takes}",
            cut(&name, NAME),
            meant.unwrap_or_default()
        );
        let field = if name.is_empty() { "query" } else { &name };
        Some(ApiError::invalid(field, detail))
    }
}

/// Returns the calls of a path with their methods.
pub fn operations(item: &mut PathItem) -> impl Iterator<Item = (http::Method, &mut Operation)> {
    use http::Method;
    [
        (Method::GET, item.get.as_mut()),
        (Method::PUT, item.put.as_mut()),
        (Method::POST, item.post.as_mut()),
        (Method::PATCH, item.patch.as_mut()),
        (Method::DELETE, item.delete.as_mut()),
    ]
    .into_iter()
    .filter_map(|(method, operation)| Some((method, operation?)))
}

/// Returns the names of a call's query parameters.
fn parameters(operation: &Operation) -> Vec<String> {
    let described = operation.parameters.iter().flatten();
    let of_query = described.filter_map(|parameter| match parameter {
        RefOr::T(parameter) if parameter.parameter_in == ParameterIn::Query => {
            Some(parameter.name.clone())
        }
        _ => None,
    });
    of_query.collect()
}

/// Parameters of a query, in their order.
#[derive(Debug)]
pub struct Parameters {
    pairs: Vec<(String, String)>,
}

impl Parameters {
    /// Takes a query whose names the router has checked.
    pub fn new(query: RawQuery) -> Result<Self, ApiError> {
        let Query(pairs) = query.map_err(|error| query_is_wrong(&error))?;
        let count = pairs.len() as u64;
        if pairs.len() > MAX_PARAMETERS {
            return Err(ApiError::over_limit("query", count, MAX_PARAMETERS as u64));
        }
        Ok(Self { pairs })
    }

    /// Returns all values of a parameter.
    pub fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        let of_name = self.pairs.iter().filter(move |(key, _)| key == name);
        of_name.map(|(_, value)| value.as_str())
    }

    /// Returns the value of a parameter that may occur only once.
    pub fn one(&self, name: &str) -> Result<Option<&str>, ApiError> {
        let mut values = self.all(name);
        let value = values.next();
        if values.next().is_some() {
            let detail = format!("{name} is given more than once; send it once");
            let count = self.all(name).count();
            return Err(ApiError::invalid(name, detail)
                .with("value", count)
                .with("limit", 1));
        }
        Ok(value)
    }

    /// Returns the value of a parameter in lower case, for parameters that take a keyword.
    pub fn word(&self, name: &str) -> Result<Option<String>, ApiError> {
        Ok(self.one(name)?.map(str::to_ascii_lowercase))
    }

    /// Returns the value of a boolean parameter.
    pub fn flag(&self, name: &str) -> Result<Option<bool>, ApiError> {
        self.word(name)?
            .map(|value| match &*value {
                "true" => Ok(true),
                "false" => Ok(false),
                other => Err(ApiError::no_such(name, other, "true or false")),
            })
            .transpose()
    }

    /// Returns the values of a parameter that takes several keywords, separated by commas or in
    /// repeated parameters.
    pub fn set<T: Ord>(
        &self,
        name: &str,
        should: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<BTreeSet<T>, ApiError> {
        self.all(name)
            .flat_map(|value| value.split(','))
            .map(|word| {
                let parsed = parse(&word.to_ascii_lowercase());
                parsed.ok_or_else(|| ApiError::no_such(name, word, should))
            })
            .collect()
    }
}

/// Parses the duration for which a client wants to wait.
pub fn wait_time(text: Option<&str>) -> Result<Option<Duration>, ApiError> {
    let Some(text) = text else { return Ok(None) };
    let seconds = text
        .parse::<f64>()
        .ok()
        .filter(|s| s.is_finite() && *s >= 0.0)
        .ok_or_else(|| ApiError::no_such("wait", text, "a number of seconds"))?;
    // A longer wait is shortened, not rejected. The response then shows an unfinished job.
    Ok(Some(Duration::from_secs_f64(
        seconds.min(MAX_WAIT_S as f64),
    )))
}

/// Returns whether the client asks for CSV instead of JSON.
pub fn wants_csv(parameters: &Parameters) -> Result<bool, ApiError> {
    match parameters.word("format")?.as_deref() {
        None | Some("json") => Ok(false),
        Some("csv") => Ok(true),
        Some(other) => Err(ApiError::no_such("format", other, "json or csv")),
    }
}

/// Returns whether the client accepts this node's own, possibly stale, copy of the ledger.
pub fn allows_stale(parameters: &Parameters) -> Result<bool, ApiError> {
    match parameters.word("consistency")?.as_deref() {
        None | Some("linearizable") => Ok(false),
        Some("stale") => Ok(true),
        Some(other) => Err(ApiError::no_such(
            "consistency",
            other,
            "linearizable (the default) or stale",
        )),
    }
}
