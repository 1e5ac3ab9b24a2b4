//! The command `quorun token`, with the parts for the token file. [`remote`] has those for a cluster.

mod handout;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use quorun_api::words::TokenRole;
use quorun_cli::roster::Roster;
use quorun_cli::text_files::TextArgs;
use quorun_cli::token::{self as remote, IssueCommand, NewToken, TokenOptions};
use quorun_cli::{print, println};
use quorun_client::error::usage;
use quorun_client::target::Target;
use quorun_engine::tokens::check_name;
use quorun_http::access::file::Table;
use quorun_http::access::secret::{self, Source};
use quorun_http::access::tokens::Token;
use quorun_text::document::text_of;

use self::handout::{Existing, Handout, MARK, Namesakes};

/// Create, list, rotate and revoke API tokens.
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    #[command(flatten)]
    Issue(Box<IssueCommand>),
    /// Create a token for the nodes' token file (quorun serve --tokens), such as the first admin
    /// token. It is printed only once, and the file stores its hash
    New {
        #[command(flatten)]
        token: NewToken,
        /// Add the entry to this token file, and print only the token
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Create a token with the `submit` role for each person in a list. Prints the list as CSV,
    /// with owners and new tokens added. People who have a token keep it
    Import(Box<ImportArgs>),
    /// List the tokens of the cluster, or of a file
    List(Place),
    /// Revoke tokens of the cluster, or remove them from a file. Nodes reject them within seconds
    Revoke {
        /// Token ID, or an owner's name to revoke all of that owner's tokens
        #[arg(value_name = "ID|NAME")]
        which: String,
        #[command(flatten)]
        place: Place,
    },
}

/// The cluster or the file whose tokens a command is about.
#[derive(Args, Debug)]
pub struct Place {
    /// Use this token file instead of the cluster
    #[arg(long, value_name = "FILE", env = "QUORUN_TOKENS")]
    file: Option<PathBuf>,
    /// Use the cluster even if QUORUN_TOKENS names a file
    #[arg(long)]
    no_file: bool,
    #[command(flatten)]
    target: Target,
}

impl Place {
    fn file(&self) -> Option<&Path> {
        if self.no_file {
            None
        } else {
            self.file.as_deref()
        }
    }
}

/// Arguments of `quorun token import`.
#[derive(Args, Debug)]
pub struct ImportArgs {
    /// CSV or text file with a row for each person: a name, an e-mail address, or several columns
    list: PathBuf,
    /// Header of the column with the owner names; rows with the same value share a token [default:
    /// team, user name, e-mail address or name]
    #[arg(long, value_name = "COLUMN")]
    owner: Option<String>,
    /// Who the existing owners with the same names are, if their tokens do not show it
    #[arg(long, value_name = "WHO")]
    namesakes: Option<Namesakes>,
    /// Lifetime of tokens in the cluster, such as 120d [default: unlimited]
    #[arg(long, value_name = "TIME", value_parser = remote::seconds)]
    expires_in: Option<u64>,
    #[command(flatten)]
    text: TextArgs,
    #[command(flatten)]
    options: TokenOptions,
    #[command(flatten)]
    place: Place,
}

/// Runs `quorun token`.
pub async fn token(command: TokenCommand) -> anyhow::Result<ExitCode> {
    use remote::TokenCommand::{Issue, List, Revoke};

    match command {
        TokenCommand::Issue(command) => return remote::token(Issue(command)).await,
        TokenCommand::New { token, file } => create(&token, file)?,
        TokenCommand::Import(args) => match args.place.file() {
            Some(file) => import_to_file(&args, file).map_err(|error| usage(&error))?,
            None => import_to_cluster(&args).await?,
        },
        TokenCommand::List(place) => match place.file() {
            Some(_) if place.target.json => {
                return Err(usage(&anyhow::anyhow!(
                    "--json lists the tokens of a cluster, not of a file"
                )));
            }
            Some(file) => show(&read(file).map_err(|error| usage(&error))?.1.all()),
            None => return remote::token(List(place.target)).await,
        },
        TokenCommand::Revoke { which, place } => match place.file() {
            Some(file) => revoke(&which, file).map_err(|error| usage(&error))?,
            None => {
                return remote::token(Revoke {
                    which,
                    target: place.target,
                })
                .await;
            }
        },
    }
    Ok(ExitCode::SUCCESS)
}

fn read(file: &Path) -> anyhow::Result<(String, Table)> {
    let text = text_of(file)?;
    let table = Table::parse(&text).with_context(|| file.display().to_string())?;
    Ok((text, table))
}

fn show(tokens: &[&Token]) {
    for token in tokens {
        println!(
            "{}  {:<6}  {}",
            token.id(),
            token.grant.role.name(),
            token.grant.name
        );
    }
}

fn revoke(which: &str, file: &Path) -> anyhow::Result<()> {
    let (text, table) = read(file)?;
    let is_meant =
        |token: &&Token| token.grant.name == which || token.id().eq_ignore_ascii_case(which);
    let (revoked, others): (Vec<_>, Vec<_>) = table.all().into_iter().partition(is_meant);
    // The argument may be a token, so the error does not repeat it.
    ensure!(
        !revoked.is_empty(),
        "no token has this id or owner; `quorun token list` shows them"
    );
    ensure!(
        !others.is_empty(),
        "no token would be left, and nodes ignore such a file; create another one first"
    );
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let mut rest = String::new();
    for entry in lines.chunk_by(|_, next| !next.trim_start().starts_with("[[")) {
        let parsed = Table::parse(&entry.concat());
        let goes = parsed.is_ok_and(|one| one.all().iter().all(is_meant));
        // A comment may be about the next entry.
        rest.extend(
            entry
                .iter()
                .copied()
                .filter(|line| !goes || line.starts_with('#')),
        );
    }
    let left = Table::parse(&rest);
    ensure!(
        left.is_ok_and(|left| left.all().len() == others.len()),
        "the entries do not begin with [[token]]; remove it with an editor"
    );
    replace(file, &rest).with_context(|| format!("write {}", file.display()))?;
    println!("revoked:");
    show(&revoked);
    Ok(())
}

/// Replaces a file at once, and keeps who may read it.
fn replace(file: &Path, text: &str) -> std::io::Result<()> {
    let file = file.canonicalize()?;
    let (about, path) = (
        file.metadata()?,
        file.with_added_extension(std::process::id().to_string()),
    );
    let mut new = std::fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)?;
    let mut write = || {
        new.write_all(text.as_bytes())?;
        fchown(&new, Some(about.uid()), Some(about.gid()))?;
        new.set_permissions(about.permissions())?;
        new.sync_all()?;
        std::fs::rename(&path, &file)
    };
    write().inspect_err(|_| drop(std::fs::remove_file(&path)))
}

/// Opens a file of tokens, or creates it. If root creates it, it gets the owner of its directory: only
/// the owner can read it, and the node runs as that user.
fn open_to_append(path: &Path) -> std::io::Result<File> {
    let mut options = File::options();
    options.append(true).mode(0o600);
    let file = match options.clone().create_new(true).open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            return options.create(true).open(path);
        }
        created => created?,
    };
    let directory = std::path::absolute(path)?.with_file_name(".").metadata()?;
    if file.metadata()?.uid() == 0 && directory.uid() != 0 {
        fchown(&file, Some(directory.uid()), Some(directory.gid()))?;
    }
    Ok(file)
}

/// Returns a new token, and its entry for the file.
fn generate(name: &str, role: &str, options: &TokenOptions) -> anyhow::Result<(String, String)> {
    // The name could contain more TOML than a name.
    check_name(name).map_err(|error| usage(&error.into()))?;
    let token = secret::generate(Source::File)?;
    let hash = secret::hash_of(token.as_bytes());
    let mut entry =
        format!("[[token]]\nname = \"{name}\"\nrole = \"{role}\"\nsha256 = \"{hash}\"\n");

    // JSON's strings, numbers and lists are also those of TOML.
    for (key, value) in options.fields() {
        match value.as_object() {
            Some(table) => entry.extend(
                table
                    .iter()
                    .map(|(inner, value)| format!("{key}.{inner} = {value}\n")),
            ),
            None => entry += &format!("{key} = {value}\n"),
        }
    }

    // Reject what a node would reject.
    Table::parse(&entry).map_err(|error| usage(&error))?;
    Ok((token, entry))
}

/// Adds entries at once, so that a node does not read half of one.
fn append(path: &Path, entries: &[String]) -> anyhow::Result<()> {
    let mut file = open_to_append(path).with_context(|| format!("open {}", path.display()))?;
    file.write_all(format!("\n{}", entries.join("\n")).as_bytes())
        .with_context(|| format!("write {}", path.display()))
}

/// Reads the list, and finds the owners of its rows.
fn read_list(args: &ImportArgs, existing: &[Existing]) -> anyhow::Result<Handout> {
    let list = || args.list.display().to_string();
    let mut roster = Roster::parse(&args.text.read(&args.list)?).with_context(list)?;
    roster.group_by(args.owner.as_deref()).with_context(list)?;
    Handout::new(roster, existing, args.namesakes)
}

/// Returns the line of an entry that names its owner. The mark is a comment, which nodes need not know.
fn name_line(owner: &str, mark: &str) -> String {
    format!("name = \"{owner}\" # {mark}")
}

/// Returns the mark of an owner in the text of a token file.
fn mark_in(text: &str, owner: &str) -> Option<String> {
    let start = name_line(owner, MARK);
    let digest = text
        .lines()
        .find_map(|line| line.trim().strip_prefix(&start))?;
    Some(format!("{MARK}{digest}"))
}

fn import_to_file(args: &ImportArgs, file: &Path) -> anyhow::Result<()> {
    ensure!(
        args.expires_in.is_none(),
        "--expires-in: the tokens of a file do not expire"
    );
    let mut existing = Vec::new();
    if file.metadata().is_ok_and(|about| about.len() > 0) {
        let (text, table) = read(file)?;
        existing.extend(table.all().iter().map(|token| Existing {
            owner: token.grant.name.clone(),
            mark: mark_in(&text, &token.grant.name),
            can_be_imported: token.grant.role.name() == "submit",
            is_expired: false,
        }));
    }
    let handout = read_list(args, &existing)?;

    let mut tokens = BTreeMap::new();
    let mut entries = Vec::new();
    for (owner, mark) in &handout.new {
        let (token, entry) = generate(owner, "submit", &args.options)?;
        tokens.insert(owner, token);
        let line = format!("name = \"{owner}\"");
        entries.push(entry.replacen(&line, &name_line(owner, mark), 1));
    }
    if !entries.is_empty() {
        append(file, &entries)?;
    }
    handout.print(&tokens);
    eprintln!("{} tokens added to {}", entries.len(), file.display());
    Ok(())
}

async fn import_to_cluster(args: &ImportArgs) -> anyhow::Result<()> {
    let client = args.place.target.client()?;
    let existing = remote::all(&client)
        .await?
        .into_iter()
        .map(|token| Existing {
            owner: token.name,
            mark: token.description.filter(|text| text.starts_with(MARK)),
            can_be_imported: token.role == TokenRole::Submit,
            is_expired: token.expired,
        });
    let mut existing = Vec::from_iter(existing);
    // A new student with the name of a revoked token would get its programs and scores.
    let mut former = remote::users(&client).await?;
    former.retain(|owner| existing.iter().all(|token| token.owner != *owner));
    existing.extend(former.into_iter().map(|owner| Existing {
        owner,
        mark: None,
        can_be_imported: true,
        is_expired: true,
    }));
    let handout = read_list(args, &existing).map_err(|error| usage(&error))?;

    let mut tokens = BTreeMap::new();
    for (owner, mark) in &handout.new {
        let mut request = args.options.request(owner, "submit", args.expires_in);
        request["description"] = mark.as_str().into();
        match remote::post(&client, &request).await {
            Ok(created) => tokens.insert(owner, created.token.unwrap_or_default()),
            Err(error) => {
                // The secrets so far cannot be shown later.
                handout.print(&tokens);
                return Err(error.context(format!(
                    "create the token of {owner}; only the printed rows have one"
                )));
            }
        };
    }
    handout.print(&tokens);
    eprintln!("{} tokens added to the cluster", tokens.len());
    Ok(())
}

fn create(new: &NewToken, file: Option<PathBuf>) -> anyhow::Result<()> {
    let (token, entry) = generate(&new.name, &new.role, &new.options)?;
    match file {
        Some(path) => {
            append(&path, &[entry])?;
            println!("{token}");
        }
        None => {
            println!("{token}\n");
            println!(
                "The token is not shown again. Add this entry to the nodes' token file (--tokens):\n"
            );
            print!("{entry}");
        }
    }
    Ok(())
}
