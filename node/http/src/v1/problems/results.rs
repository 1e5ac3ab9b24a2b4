//! `/v1/results`: a table of owners by problems.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http::header::CONTENT_TYPE;
use quorun_api::problems::{BestSubmission, OwnerResults, ResultColumns, Results};
use quorun_engine::jobs::Jobs;
use quorun_engine::problems::grades::Error;
use quorun_engine::problems::results;
use quorun_engine::submission::Submissions;
use quorun_ledger::JobFilter;
use quorun_ledger::view::{Best, Submitter};
use quorun_model::codec;
use quorun_text::sheet;
use serde_json::json;

use crate::access::Caller;
use crate::error::ApiError;
use crate::render::job::judgement;
use crate::render::json::Json;
use crate::render::{CSV_HEADERS, values};
use crate::request::cursor;
use crate::request::query::{Parameters, RawQuery, wants_csv};
use crate::v1::jobs::list::{confine, filter, limit};

/// Default number of rows on a page.
const PAGE: usize = 100;
/// Maximum number of rows on a page. A stream reads as many at a time.
const MAX_PAGE: usize = 1000;

/// Get the best submission of each owner to each problem
#[utoipa::path(
    get, path = "/v1/results", operation_id = "get_results", tag = "problems",
    description = "Of your submissions and those to your problems, also after their jobs have expired. Each end user has a row. Applied rejudgings count. With `limit` or `cursor`, the response is a page, which can be short or empty and still have a cursor. Otherwise all rows are streamed.",
    params(
        ("problem" = Option<Vec<String>>, Query, style = Form, explode = false, description = "Only these problems"),
        ("end_user" = Option<String>, Query, min_length = 1, max_length = 128, description = "Only this one of your end users"),
        ("submitted_after" = Option<String>, Query, format = DateTime, description = "Jobs submitted at or after this time"),
        ("submitted_before" = Option<String>, Query, format = DateTime, description = "Jobs submitted before this time"),
        ("format" = Option<String>, Query, pattern = "^(json|csv)$", description = "`csv` gives scores, totals and times for a spreadsheet"),
        ("limit" = Option<u64>, Query, minimum = 1, maximum = 1000, description = "Number of rows on a page"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
    ),
    responses((status = 200, description = "The table", content(
        (Results = "application/json", example = json!({ "owners": [], "problems": [] })), (String = "text/csv", example = "owner,sum,total,sum submitted at\nada,0.5,0.5,2026-01-01T00:00:00.000Z\n"),
    ))),
    extensions(("x-problems" = json!(["older-nodes", "no-quorum", "node-failing"]))),
)]
pub async fn results(
    State(jobs): State<Jobs>,
    State(submissions): State<Submissions>,
    Extension(caller): Extension<Caller>,
    query: RawQuery,
) -> Result<Response, ApiError> {
    let parameters = Parameters::new(query)?;
    let is_csv = wants_csv(&parameters)?;
    let mut filter = filter(&submissions.rules(), &parameters)?;
    confine(&mut filter, &caller.principal())?;
    filter.owner = caller.principal().owner().map(|owner| owner.name);
    let table = Table { jobs, filter };

    let mut is_paged = false;
    for name in ["limit", "cursor"] {
        is_paged |= parameters.one(name)?.is_some();
        if is_paged && is_csv {
            let detail = format!("`{name}` and `format=csv` cannot be combined; CSV has all rows");
            return Err(ApiError::invalid(name, detail));
        }
    }
    if is_csv {
        return table.csv().await;
    }
    if !is_paged {
        return table.json().await;
    }

    let behind = match parameters.one("cursor")? {
        Some(text) => {
            let position = cursor::read_position(text, &table.filter)?;
            Some(codec::decode(&position).map_err(|_| cursor::malformed(text))?)
        }
        None => None,
    };
    let page = table
        .page(behind, limit(&parameters, PAGE, MAX_PAGE)?)
        .await?;
    let next = page
        .next
        .map(|row| cursor::after_position(&codec::encode(&row), &table.filter));
    Ok(Json(Results {
        next_cursor: Some(next),
        ..with_problems(page.rows)
    })
    .into_response())
}

fn with_problems(owners: Vec<OwnerResults>) -> Results {
    let mut columns = ResultColumns::default();
    columns.add(&owners);
    Results {
        next_cursor: None,
        owners,
        problems: Vec::from_iter(columns.problems),
    }
}

/// The results that a request asks for.
#[derive(Clone)]
struct Table {
    jobs: Jobs,
    filter: JobFilter,
}

#[derive(Clone)]
struct Page {
    rows: Vec<OwnerResults>,
    /// The row after which the next page continues.
    next: Option<Submitter>,
}

impl Table {
    async fn page(&self, behind: Option<Submitter>, limit: usize) -> Result<Page, Error> {
        let page = results::page(&self.jobs, self.filter.clone(), behind, limit).await?;
        let rows = page
            .rows
            .into_iter()
            .map(|((owner, end_user), row)| OwnerResults {
                end_user: Some(end_user).filter(|name| !name.is_empty()),
                owner,
                problems: row
                    .into_iter()
                    .map(|(name, best)| (name, cell(&best)))
                    .collect(),
            });
        Ok(Page {
            rows: rows.collect(),
            next: page.next,
        })
    }

    /// Returns a page and all that follow it. Each is read when it is needed. If that fails, a
    /// response breaks off.
    fn pages_from(self, first: Page) -> BoxStream<'static, Result<Page, Error>> {
        let rest = stream::try_unfold((self, first.next.clone()), |(table, behind)| async move {
            if behind.is_none() {
                return Ok(None);
            }
            let page = table.page(behind, MAX_PAGE).await?;
            let next = page.next.clone();
            Ok(Some((page, (table, next))))
        });
        stream::iter([Ok(first)]).chain(rest).boxed()
    }

    /// Sends all rows as [`Results`].
    async fn json(self) -> Result<Response, ApiError> {
        let first = self.page(None, MAX_PAGE).await?;
        if first.next.is_none() {
            return Ok(Json(with_problems(first.rows)).into_response());
        }

        let mut columns = ResultColumns::default();
        let mut separator = "";
        let rows = self.pages_from(first).map_ok(move |page| {
            columns.add(&page.rows);
            let mut text = String::new();
            for row in &page.rows {
                text.extend([separator, &json!(row).to_string()]);
                separator = ",";
            }
            if page.next.is_none() {
                text.extend([
                    r#"],"problems":"#,
                    &json!(columns.problems).to_string(),
                    "}\n",
                ]);
            }
            text
        });
        let body = stream::iter([Ok(r#"{"owners":["#.to_owned())]).chain(rows);
        Ok((
            [(CONTENT_TYPE, "application/json")],
            Body::from_stream(body),
        )
            .into_response())
    }

    /// Sends all rows as CSV. They are read twice, because the head needs the problems of all.
    async fn csv(self) -> Result<Response, ApiError> {
        let first = self.page(None, MAX_PAGE).await?;
        let mut columns = ResultColumns::default();
        let mut pages = self.clone().pages_from(first.clone());
        while let Some(page) = pages.try_next().await? {
            columns.add(&page.rows);
        }

        let head = sheet::csv(&[columns.head(true)]);
        let lines = self
            .pages_from(first)
            .map_ok(|page| stream::iter(page.rows).map(Ok::<_, Error>))
            .try_flatten()
            .map_ok(move |row| sheet::line(&columns.cells(&row, true)));
        let body = Body::from_stream(stream::iter([Ok(head)]).chain(lines));
        Ok((CSV_HEADERS, body).into_response())
    }
}

fn cell(best: &Best) -> BestSubmission {
    BestSubmission {
        best: judgement(best.id, best.result.as_ref()),
        outdated: best.is_outdated,
        submitted_at: values::time(best.submitted_ms),
        submissions: best.submissions,
    }
}
