//! Definition of a language that a client sends.

use std::collections::BTreeMap;

use quorun_api::submission;
use quorun_engine::languages::{Definition, NewLanguage, PartialLimits, PartialStepLimits};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::error::ApiError;
use crate::request::schemas;

/// Definition of a language. In its commands, `{source}`, `{sources}` and `{stem}` stand for files
/// of the job. `{compile_args}` in `compile` stands for the job's compiler arguments.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = LanguageDefinition)]
pub struct DefinitionRequest {
    /// Name, which must be the one in the path. It can be omitted.
    #[serde(default)]
    name: Option<String>,
    #[serde(default)]
    #[schema(schema_with = schemas::names)]
    aliases: Vec<String>,
    #[serde(default)]
    #[schema(max_length = 200)]
    title: Option<String>,
    /// Name of an OCI image.
    #[schema(min_length = 1)]
    image: String,
    /// Pin the image to its current digest, so that all nodes run the same one; true by default.
    #[serde(default)]
    pin: Option<bool>,
    /// File name of a program that is submitted as `source`.
    #[schema(min_length = 1, max_length = 100, pattern = "^[^-/]")]
    source: String,
    /// Command that compiles the program. No shell is involved.
    #[serde(default)]
    #[schema(min_items = 1, max_items = 64)]
    compile: Option<Vec<String>>,
    /// Command that runs the program. No shell is involved.
    #[schema(min_items = 1, max_items = 64)]
    run: Vec<String>,
    #[serde(default)]
    #[schema(schema_with = submission::env_of_language)]
    env: BTreeMap<String, String>,
    /// Environment variables that make the interpreter load the hook of its template. See `preload`.
    #[serde(default)]
    #[schema(schema_with = submission::env_of_language)]
    zygote: BTreeMap<String, String>,
    /// Modules that a template imports before the first job. Programs are forked from it. Leave it out
    /// to give each program an interpreter of its own.
    #[serde(default)]
    #[schema(max_items = 64)]
    preload: Vec<String>,
    /// Node labels that all jobs in this language require.
    #[serde(default)]
    #[schema(schema_with = submission::requirements)]
    requires: Vec<String>,
    /// Hosts that all programs in this language can reach, as far as the operator of the cluster allows.
    #[serde(default)]
    #[schema(schema_with = submission::hosts)]
    network: Vec<String>,
    /// File name extensions of the language, without the dot.
    #[serde(default)]
    #[schema(schema_with = schemas::names)]
    extensions: Vec<String>,
    #[serde(default)]
    #[schema(value_type = submission::LimitsRequest)]
    limits: PartialLimits,
    #[serde(default)]
    #[schema(value_type = submission::TestLimitsRequest)]
    compile_limits: PartialStepLimits,
    /// Example program.
    #[serde(default)]
    #[schema(max_length = 16384)]
    example: String,
    /// Command that prints the version of the tools.
    #[serde(default)]
    #[schema(min_items = 1, max_items = 64)]
    version_command: Option<Vec<String>>,
    /// Define the language without accepting submissions.
    #[serde(default)]
    disabled: bool,
}

impl DefinitionRequest {
    /// Converts the request. `name` is the name in the path.
    pub fn named(self, name: String) -> Result<NewLanguage, ApiError> {
        if let Some(other) = self.name.as_ref().filter(|other| **other != name) {
            return Err(ApiError::invalid(
                "name",
                format!(
                    "name is \"{}\", and the path says \"{}\"; leave it out",
                    shortened(other),
                    shortened(&name)
                ),
            )
            .with("value", other.as_str()));
        }
        let definition = Definition {
            name,
            aliases: self.aliases,
            title: self.title,
            image: Some(self.image),
            source: self.source,
            compile: self.compile,
            run: self.run,
            env: self.env,
            zygote: self.zygote,
            preload: self.preload,
            requires: self.requires,
            network: self.network,
            extensions: self.extensions,
            limits: self.limits,
            compile_limits: self.compile_limits,
            example: self.example,
            version_command: self.version_command,
        };
        Ok(NewLanguage {
            definition,
            pin: self.pin.unwrap_or(true),
            disabled: self.disabled,
        })
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(60).collect()
}
