//! Schemas of parameters and of parts of requests.

#![allow(dead_code)] // they describe, and are never made

use utoipa::ToSchema;
use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder, Type};
use utoipa::openapi::{RefOr, Schema};

/// Consistency of a read: `linearizable` (the default) includes every change acknowledged before
/// the request; `stale` returns the node's own copy of the ledger as it is.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub enum Consistency {
    Linearizable,
    Stale,
}

/// Encoding of bytes in the response: `text` (the default), or `base64` in fields whose names end
/// with `_base64`.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case", as = Encoding)]
pub enum EncodingWord {
    Text,
    Base64,
}

/// Additional parts of a job: the program (`source`), all test cases as submitted (`tests`), the
/// output of each job in a list (`output`), and the request that submits the job again
/// (`submission`).
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub enum Include {
    Source,
    Tests,
    Output,
    Submission,
}

/// Response of `/lang`: output with messages for a person (`all`, the default), or stdout alone.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub enum Shown {
    All,
    Stdout,
}

/// Order of a list: `newest` first (the default) or `oldest` first.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub enum Order {
    Newest,
    Oldest,
}

/// Condition of a wait: until `all` jobs have finished (the default), or `any` of them.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub enum Until {
    All,
    Any,
}

/// Program text as the body of a request, in UTF-8.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
pub struct Program(String);

/// Schema of a language's aliases and file extensions.
pub fn names() -> RefOr<Schema> {
    ArrayBuilder::new()
        .items(
            ObjectBuilder::new()
                .schema_type(Type::String)
                .min_length(Some(1))
                .max_length(Some(40))
                .pattern(Some("^[a-z0-9+#._-]+$")),
        )
        .max_items(Some(16))
        .into()
}
