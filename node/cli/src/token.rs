//! The `quorun token` commands that talk to a cluster.

use std::process::ExitCode;

use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::token::{TemporaryToken, Token, TokenList};
use quorun_client::error::UsageError;
use quorun_client::target::Target;
use quorun_client::{Client, parse};
use serde_json::{Map, Value, json};

use crate::files::remove;
use crate::pages::{all_pages, escaped};
use crate::retry::post_once;
use crate::table::{cell, table};

const TOKENS: &str = "/v1/tokens";
const SCOPES: [&str; 5] = ["jobs", "sessions", "problems", "files", "environments"];

/// All commands for the tokens of a cluster. The program for Linux extends them to the token file.
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// The commands that print a new token.
    #[command(flatten)]
    Issue(Box<IssueCommand>),
    /// List the tokens of the cluster
    List(Target),
    /// Revoke tokens, and close their connections
    Revoke {
        /// Token ID, or an owner's name to revoke all of that owner's tokens
        #[arg(value_name = "ID|NAME")]
        which: String,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
}

/// A command that prints a new token.
#[derive(Debug, Subcommand)]
pub enum IssueCommand {
    /// Create an API token (API key). It is printed only once, and works on every node
    Create(CreateArgs),
    /// Replace a token with a new one that has the same permissions
    Rotate(RotateArgs),
    /// Create a short-lived token for one of your users, which is safe to give to a browser
    Temporary(TemporaryArgs),
}

/// Owner, role and limits of a new token.
#[derive(Args, Debug)]
pub struct NewToken {
    /// Owner (tenant) of the token: letters, digits, dots, underscores and hyphens. An owner may
    /// have several tokens
    #[arg(long, value_name = "NAME")]
    pub name: String,
    /// Role: `read` can view the owner's data, `submit` can also create, change and remove it, and
    /// `admin` can do everything
    #[arg(long, value_name = "ROLE", value_parser = ["read", "submit", "admin"])]
    pub role: String,
    /// Its limits and permissions.
    #[command(flatten)]
    pub options: TokenOptions,
}

/// Limits and permissions of new tokens.
#[derive(Args, Debug)]
pub struct TokenOptions {
    /// Parts of the API that the token can use (comma-separated) [default: all]
    #[arg(long, value_name = "SCOPE", value_delimiter = ',', value_parser = PossibleValuesParser::new(SCOPES))]
    scopes: Option<Vec<String>>,
    /// Rate limit, in requests per second per node [default: unlimited]
    #[arg(long, value_name = "N")]
    requests_per_s: Option<u32>,
    /// Burst size of the rate limit, in requests [default: same as --requests-per-s]
    #[arg(long, value_name = "N", requires = "requests_per_s")]
    burst: Option<u32>,
    /// Maximum number of unfinished jobs of the owner, cluster-wide [default: unlimited]
    #[arg(long, value_name = "N")]
    max_jobs: Option<u64>,
    /// Share of the queue that the owner's jobs may fill, in percent [default: 100]
    #[arg(long, value_name = "PERCENT")]
    queue_percent: Option<u8>,
    /// Highest priority of the owner's jobs [default: high]
    #[arg(long, value_name = "PRIORITY", value_parser = ["high", "normal", "low"])]
    max_priority: Option<String>,
    /// Let the owner use the sessions, problems and files created before authentication was
    /// enabled, as admins can
    #[arg(long)]
    inherits: bool,
    /// Allow programs in the owner's sessions to run as root. Admins have this permission by
    /// default
    #[arg(long)]
    root: bool,
    /// Run the token's jobs only on nodes that meet this requirement, such as gvisor; repeatable
    #[arg(long, value_name = "LABEL")]
    require: Option<Vec<String>>,
    /// Maximum number of unfinished jobs per end user [default: unlimited]
    #[arg(long, value_name = "N")]
    end_user_max_jobs: Option<u32>,
    /// Rate limit of each end user, in requests per second per node [default: unlimited]
    #[arg(long, value_name = "N")]
    end_user_requests_per_s: Option<u32>,
    /// Burst size of each end user's rate limit, in requests [default: same as
    /// --end-user-requests-per-s]
    #[arg(long, value_name = "N", requires = "end_user_requests_per_s")]
    end_user_burst: Option<u32>,
}

impl TokenOptions {
    /// Returns the options that are set, under the names that the API and the token file have.
    #[must_use]
    pub fn fields(&self) -> Map<String, Value> {
        let mut fields = set_fields([
            ("scopes", json!(self.scopes)),
            ("requests_per_s", json!(self.requests_per_s)),
            ("burst", json!(self.burst)),
            ("max_jobs", json!(self.max_jobs)),
            ("queue_percent", json!(self.queue_percent)),
            ("max_priority", json!(self.max_priority)),
            ("inherits", json!(self.inherits)),
            ("root", json!(self.root)),
            ("requires", json!(self.require)),
        ]);
        let of_end_users = set_fields([
            ("max_jobs", json!(self.end_user_max_jobs)),
            ("requests_per_s", json!(self.end_user_requests_per_s)),
            ("burst", json!(self.end_user_burst)),
        ]);
        if !of_end_users.is_empty() {
            fields.insert("end_user_limits".to_owned(), of_end_users.into());
        }
        fields
    }

    /// Returns the body of a request that creates a token with these options.
    #[must_use]
    pub fn request(&self, name: &str, role: &str, expires_in_s: Option<u64>) -> Value {
        let mut request = Value::from(self.fields());
        request["name"] = name.into();
        request["role"] = role.into();
        request["expires_in_s"] = expires_in_s.into();
        request
    }
}

fn set_fields(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Map<String, Value> {
    fields
        .into_iter()
        .filter(|(_, value)| !matches!(value, Value::Null | Value::Bool(false)))
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

/// Arguments of `quorun token create`.
#[derive(Args, Debug)]
pub struct CreateArgs {
    #[command(flatten)]
    token: NewToken,
    /// Lifetime, such as 12h or 90d [default: unlimited]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    expires_in: Option<u64>,
    /// What the token is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    target: Target,
}

/// Arguments of `quorun token rotate`.
#[derive(Args, Debug)]
pub struct RotateArgs {
    /// ID of the old token
    id: String,
    /// Grace period during which the old token stays valid, such as 1h [default: 0]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    grace: Option<u64>,
    /// Lifetime of the new token [default: same as the old token's]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    expires_in: Option<u64>,
    #[command(flatten)]
    target: Target,
}

/// Arguments of `quorun token temporary`.
#[derive(Args, Debug)]
pub struct TemporaryArgs {
    /// Your application's identifier for the user, such as an account ID
    end_user: String,
    /// Lifetime, at most 24h [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    expires_in: Option<u64>,
    /// Parts of the API that the token can use (comma-separated) [default: jobs]
    #[arg(long, value_name = "SCOPE", value_delimiter = ',', value_parser = ["jobs", "sessions", "problems"])]
    scopes: Option<Vec<String>>,
    /// Problems that the token can use (comma-separated) [default: all]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    problems: Option<Vec<String>>,
    /// Allow only problems that have this label, such as published; repeatable
    #[arg(long, value_name = "LABEL")]
    problem_label: Vec<String>,
    /// Languages that the token can use (comma-separated) [default: all without network access]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    languages: Option<Vec<String>>,
    /// Environments that the token can use (comma-separated) [default: none]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    environments: Option<Vec<String>>,
    /// Maximum number of unfinished jobs of the user
    #[arg(long, value_name = "N")]
    max_jobs: Option<u32>,
    /// Rate limit, in requests per second per node
    #[arg(long, value_name = "N")]
    requests_per_s: Option<u32>,
    #[command(flatten)]
    target: Target,
}

/// Parses a number of seconds, or a time with a unit.
///
/// # Errors
/// Returns an error if the text is neither.
pub fn seconds(text: &str) -> Result<u64, humantime::DurationError> {
    text.parse()
        .or_else(|_| humantime::parse_duration(text).map(|time| time.as_secs()))
}

/// Runs a `quorun token` command.
pub fn token(command: TokenCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            TokenCommand::Issue(command) => match *command {
                IssueCommand::Create(args) => create(args).await?,
                IssueCommand::Rotate(args) => rotate(args).await?,
                IssueCommand::Temporary(args) => temporary(args).await?,
            },
            TokenCommand::List(target) => list(&target).await?,
            TokenCommand::Revoke { which, target } => return revoke(&which, &target).await,
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns all tokens of a cluster.
///
/// # Errors
/// Returns an error if a request fails.
pub async fn all(client: &Client) -> anyhow::Result<Vec<Token>> {
    all_pages(client, TOKENS, |page: TokenList| {
        (page.tokens, page.next_cursor)
    })
    .await
}

/// Returns the owners that have used a cluster, also those whose tokens are gone.
///
/// # Errors
/// Returns an error if a request fails.
pub async fn users(client: &Client) -> anyhow::Result<Vec<String>> {
    let rows = all_pages(
        client,
        "/v1/usage?group_by=owner",
        |page: quorun_api::usage::UsageList| (page.usage, page.next_cursor),
    );
    Ok(rows
        .await?
        .into_iter()
        .filter_map(|row| row.owner)
        .collect())
}

/// Creates a token in a cluster.
///
/// # Errors
/// Returns an error if the request fails.
pub async fn post(client: &Client, request: &Value) -> anyhow::Result<Token> {
    parse(&post_once(client, TOKENS, request).await?)
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let NewToken {
        name,
        role,
        options,
    } = &args.token;
    let mut request = options.request(name, role, args.expires_in);
    request["description"] = args.description.into();
    show_new(&post(&args.target.client()?, &request).await?, &args.target);
    Ok(())
}

async fn rotate(args: RotateArgs) -> anyhow::Result<()> {
    let path = format!("{TOKENS}/{}/rotate", escaped(&args.id));
    let request = json!({ "grace_s": args.grace, "expires_in_s": args.expires_in });
    let token = parse(&post_once(&args.target.client()?, &path, &request).await?)?;
    show_new(&token, &args.target);
    Ok(())
}

/// Prints only the secret to stdout, so that scripts can take it.
fn show_new(token: &Token, target: &Target) {
    if target.json {
        println!("{:#}", json!(token));
    } else {
        println!("{}", token.token.as_deref().unwrap_or_default());
    }
}

async fn temporary(args: TemporaryArgs) -> anyhow::Result<()> {
    let mut request = json!({
        "end_user": args.end_user, "expires_in_s": args.expires_in, "scopes": args.scopes,
        "problems": args.problems, "languages": args.languages, "environments": args.environments,
        "max_jobs": args.max_jobs, "requests_per_s": args.requests_per_s,
    });
    if !args.problem_label.is_empty() {
        request["problem_labels"] = json!(args.problem_label);
    }
    let path = format!("{TOKENS}/temporary");
    let token: TemporaryToken = args
        .target
        .client()?
        .ask(Method::POST, &path, Some(&request))
        .await?;
    if args.target.json {
        println!("{:#}", json!(token));
    } else {
        println!("{}", token.token);
    }
    Ok(())
}

async fn list(target: &Target) -> anyhow::Result<()> {
    let tokens = all(&target.client()?).await?;
    if target.json {
        println!("{:#}", json!({ "tokens": tokens }));
        return Ok(());
    }

    let head = [
        "ID",
        "OWNER",
        "ROLE",
        "SCOPES",
        "SOURCE",
        "CREATED",
        "EXPIRES",
        "DESCRIPTION",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for token in tokens {
        let scopes = if token.scopes.len() == SCOPES.len() {
            "all".to_owned()
        } else {
            Vec::from_iter(token.scopes.iter().map(ToString::to_string)).join(",")
        };
        let mut expires = cell(token.expires_at);
        if token.expired {
            expires += " (expired)";
        } else if token.replaced_by.is_some() {
            expires += " (rotated)";
        }
        rows.push(vec![
            token.id,
            token.name,
            token.role.to_string(),
            scopes,
            token.source.to_string(),
            cell(token.created_at),
            expires,
            token.description.unwrap_or_default(),
        ]);
    }
    print!("{}", table(&rows));
    Ok(())
}

async fn revoke(which: &str, target: &Target) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let mut tokens = all(&client).await?;
    tokens.retain(|token| token.name == which || token.id.eq_ignore_ascii_case(which));
    if tokens.is_empty() {
        // The argument may be a token, so the error does not repeat it.
        let text = "no token has this id or owner; `quorun token list` shows them";
        return Err(UsageError(text.to_owned()).into());
    }

    // The token of this command must last until the others are gone.
    let own: Value = client.ask(Method::GET, "/v1/token", None).await?;
    tokens.sort_by_key(|token| own["id"] == token.id);
    let names = Vec::from_iter(
        tokens
            .iter()
            .map(|token| format!("token {} of {}", token.id, token.name)),
    );
    let paths = Vec::from_iter(tokens.iter().map(|token| format!("{TOKENS}/{}", token.id)));
    remove(&client, &names, &paths).await
}
