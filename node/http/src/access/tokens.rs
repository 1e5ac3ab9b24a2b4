//! API tokens: the token file, and the lookup of a token.
//!
//! A token consists of 256 random bits after a prefix by which secret scanners can recognize it.
//! The file holds the SHA-256 of each token and never the token itself, so reading the file reveals
//! none. A slow hash, as for passwords, would cost each request milliseconds and gain nothing: it
//! protects secrets that can be guessed, and 256 random bits cannot.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use anyhow::{Context, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::ValueEnum;
use futures::future::BoxFuture;
use quorun_ledger::Priority;
use quorun_text::document::text_of;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tracing::{error, info};

use super::rate::{Bucket, Policy};
use super::reload;

/// Prefix of every token.
const MARK: &str = "quorun_";
/// Maximum length of a token, in bytes. A longer one is rejected without hashing it.
const MAX_LENGTH: usize = 256;
/// Maximum number of tokens in a file.
const MAX_TOKENS: usize = 100_000;
/// Maximum length of an owner's name, in bytes.
const MAX_NAME: usize = 64;

/// Role of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Read its own jobs.
    Read,
    /// Also submit and cancel its own jobs.
    Submit,
    /// Do everything: access all jobs and change the cluster.
    Admin,
}

impl Role {
    /// Returns the name of the role in the token file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Submit => "submit",
            Self::Admin => "admin",
        }
    }
}

/// A token without its secret.
pub struct Token {
    /// Name of the owner. An owner may have several tokens.
    pub name: String,
    /// Role of the token.
    pub role: Role,
    /// Maximum number of unfinished jobs of the owner in the whole cluster.
    pub max_jobs: Option<u64>,
    /// Maximum share of the queue that the owner's waiting jobs may take, in percent.
    pub queue_percent: Option<u8>,
    /// Highest priority of the owner's jobs, whatever they request.
    pub max_priority: Option<Priority>,
    /// True if the token can use what was stored before the cluster had tokens.
    pub inherits: bool,
    /// True if the sessions that it creates may be root.
    pub root: bool,
    /// Requirements on the labels of the nodes that run its programs.
    pub requires: Vec<String>,
    /// Rate limit of the token at this node.
    pub requests: Option<Arc<Bucket>>,
    hash: [u8; 32],
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} token of {}", self.role.name(), self.name)
    }
}

/// Entry of the token file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    role: Role,
    sha256: String,
    requests_per_s: Option<u32>,
    burst: Option<u32>,
    max_jobs: Option<u64>,
    queue_percent: Option<u8>,
    max_priority: Option<Priority>,
    #[serde(default)]
    inherits: bool,
    #[serde(default)]
    root: bool,
    #[serde(default)]
    requires: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    token: Vec<Entry>,
}

/// Valid tokens by their hash.
#[derive(Default)]
pub struct Table(HashMap<[u8; 32], Arc<Token>>);

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} tokens", self.len())
    }
}

impl Table {
    /// Parses a token file. Tokens that are also in `former` keep the state of their rate limits.
    ///
    /// # Errors
    /// Returns an error if the file is invalid. The error never contains the text of a secret.
    pub fn parse(text: &str, former: &Self) -> anyhow::Result<Self> {
        let file: File = toml::from_str(text).map_err(|error| without_source(&error, text))?;
        ensure!(
            !file.token.is_empty(),
            "there is no [[token]] in it; `quorun token new` makes one"
        );
        ensure!(
            file.token.len() <= MAX_TOKENS,
            "it has {} tokens; at most {MAX_TOKENS}",
            file.token.len()
        );
        let mut tokens = HashMap::with_capacity(file.token.len());
        for (n, entry) in file.token.into_iter().enumerate() {
            let number = n + 1;
            let token =
                Token::new(entry, former).with_context(|| format!("[[token]] number {number}"))?;
            let name = token.name.clone();
            if let Some(other) = tokens.insert(token.hash, Arc::new(token)) {
                bail!(
                    "[[token]] number {number} of {name} has the same sha256 as one of {}",
                    other.name
                );
            }
        }
        Ok(Self(tokens))
    }

    /// Returns the token that a client has presented.
    #[must_use]
    pub fn find(&self, presented: &[u8]) -> Option<&Arc<Token>> {
        if presented.len() > MAX_LENGTH {
            return None;
        }
        let hash: [u8; 32] = Sha256::digest(presented).into();
        // The duration of the lookup may reveal something about the stored hashes, but nothing
        // about a token: finding a token with a given hash takes as many attempts as guessing the
        // token itself.
        let token = self.0.get(&hash)?;
        bool::from(token.hash.ct_eq(&hash)).then_some(token)
    }

    /// Returns all tokens, by name and id.
    #[must_use]
    pub fn all(&self) -> Vec<&Token> {
        let mut all: Vec<&Token> = self.0.values().map(Arc::as_ref).collect();
        all.sort_by_key(|token| (token.name.clone(), token.hash));
        all
    }

    fn len(&self) -> usize {
        self.0.len()
    }
}

/// Describes a parse error without the line it occurred in. That line may contain a misplaced
/// token.
fn without_source(error: &toml::de::Error, text: &str) -> anyhow::Error {
    let place = error.span().map_or(String::new(), |span| {
        format!(
            " (line {})",
            text.bytes()
                .take(span.start)
                .filter(|byte| *byte == b'\n')
                .count()
                + 1
        )
    });
    let message = error.message().split('`').next().unwrap_or_default();
    let named = match error.message().strip_prefix("unknown field `") {
        Some(rest) => format!(
            "unknown key {}; there are name, role, sha256, requests_per_s, burst, max_jobs, queue_percent, max_priority, inherits, root and requires",
            rest.split('`').next().unwrap_or_default()
        ),
        None if error.message().starts_with("missing field `") => error.message().to_owned(),
        None if message.starts_with("unknown variant") => {
            "role should be read, submit or admin, and max_priority high, normal or low".to_owned()
        }
        None => message.trim_end().to_owned(),
    };
    anyhow::anyhow!("{named}{place}")
}

impl Token {
    /// Returns the beginning of the token's hash, by which lists and the audit log name it.
    #[must_use]
    pub fn id(&self) -> String {
        self.hash[..6]
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }

    fn new(entry: Entry, former: &Table) -> anyhow::Result<Self> {
        check_name(&entry.name)?;
        let hash = unhex(&entry.sha256).context(
            "sha256 should be 64 hexadecimal digits: the SHA-256 of the token, never the token itself",
        )?;
        let requests = match (entry.requests_per_s, entry.burst) {
            (None, None) => None,
            (None, Some(_)) => bail!("burst is there without requests_per_s"),
            (Some(0), _) | (_, Some(0)) => bail!("requests_per_s and burst should be at least 1"),
            (Some(per_second), burst) => {
                let policy = Policy {
                    per_second: per_second.min(1_000_000),
                    burst: burst.unwrap_or(per_second).min(1_000_000),
                };
                let bucket = former.0.get(&hash).and_then(|token| token.requests.clone());
                Some(
                    bucket
                        .filter(|bucket| bucket.policy() == policy)
                        .unwrap_or_else(|| Arc::new(Bucket::new(policy))),
                )
            }
        };
        ensure!(entry.max_jobs != Some(0), "max_jobs should be at least 1");
        if let Some(percent) = entry.queue_percent {
            ensure!(
                (1..=100).contains(&percent),
                "queue_percent is {percent}; it should be 1 to 100"
            );
        }
        // The error leaves out the text, which could be a token in the wrong place.
        let requires = entry.requires.iter().map(|text| {
            let parsed = text.parse::<quorun_ledger::Requirement>().ok();
            parsed
                .map(|usual| usual.to_string())
                .context("requires should list requirements like gvisor, zone=eu or memory>=32g")
        });
        Ok(Self {
            name: entry.name,
            requires: requires.collect::<Result<_, _>>()?,
            role: entry.role,
            max_jobs: entry.max_jobs,
            queue_percent: entry.queue_percent,
            max_priority: entry.max_priority,
            inherits: entry.inherits,
            root: entry.root,
            requests,
            hash,
        })
    }
}

/// Validates the name of an owner. It appears in keys of the ledger, in logs and in responses.
///
/// # Errors
/// Returns an error if the name is invalid.
pub fn check_name(name: &str) -> anyhow::Result<()> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    ensure!(
        (1..=MAX_NAME).contains(&name.len())
            && name.bytes().all(plain)
            && name.as_bytes()[0].is_ascii_alphanumeric(),
        "name should be 1 to {MAX_NAME} letters, digits, dots, underscores and hyphens, beginning with a letter or digit"
    );
    // A token that was entered as the name would be logged with the first job.
    ensure!(
        !name.starts_with(MARK),
        "name begins with {MARK}; it should be whose the token is, not the token"
    );
    Ok(())
}

fn unhex(text: &str) -> Option<[u8; 32]> {
    let digits = text.as_bytes();
    if digits.len() != 64 {
        return None;
    }
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let mut bytes = [0; 32];
    for (byte, pair) in bytes.iter_mut().zip(digits.chunks_exact(2)) {
        *byte = u8::try_from(16 * digit(pair[0])? + digit(pair[1])?).ok()?;
    }
    Some(bytes)
}

/// A new token and its hash.
pub struct NewToken {
    /// Token for the bearer. It is not stored anywhere.
    pub token: String,
    /// SHA-256 of the token for the token file, in hexadecimal.
    pub sha256: String,
}

/// Generates a token.
///
/// # Errors
/// Returns an error if the operating system cannot provide random bytes.
pub fn generate() -> anyhow::Result<NewToken> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|error| anyhow::anyhow!("draw a token: {error}"))?;
    let token = format!("{MARK}{}", URL_SAFE_NO_PAD.encode(secret));
    let sha256 = Sha256::digest(&token)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    Ok(NewToken { token, sha256 })
}

/// Tokens of a file that is reloaded when it changes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tokens {
    path: Arc<PathBuf>,
    table: Arc<RwLock<Arc<Table>>>,
}

impl Tokens {
    /// Reads the file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is invalid.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let table = read(path, &Table::default())?;
        Ok(Self {
            path: Arc::new(path.to_owned()),
            table: Arc::new(RwLock::new(Arc::new(table))),
        })
    }

    /// Returns the tokens that are valid now.
    #[must_use]
    pub fn now(&self) -> Arc<Table> {
        Arc::clone(&self.table.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Reloads the file. If that fails, it logs the error, and the previous tokens stay valid.
    pub fn reread(&self) {
        match read(&self.path, &self.now()) {
            Ok(table) => {
                info!(tokens = table.len(), "the file of tokens was read anew");
                *self.table.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(table);
            }
            Err(error) => error!("{error:#}; the tokens stay as they were"),
        }
    }

    /// Reloads the file whenever it changes, and on SIGHUP.
    pub fn follow(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            reload::whenever_changed(vec![self.path.to_path_buf()], || self.reread()).await;
        })
    }
}

fn read(path: &Path, former: &Table) -> anyhow::Result<Table> {
    let text = text_of(path).context("--tokens")?;
    Table::parse(&text, former).with_context(|| format!("--tokens: {}", path.display()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(name: &str, sha256: &str, more: &str) -> String {
        format!("[[token]]\nname = \"{name}\"\nrole = \"submit\"\nsha256 = \"{sha256}\"\n{more}\n")
    }

    fn parse(text: &str) -> anyhow::Result<Table> {
        Table::parse(text, &Table::default())
    }

    #[test]
    fn finds_token_by_hash() {
        let (one, two) = (generate().unwrap(), generate().unwrap());
        assert_ne!(one.token, two.token);
        assert!(one.token.len() > 40 && one.token.starts_with(MARK));
        let table = parse(&entry("judge", &one.sha256, "max_jobs = 7")).unwrap();
        let found = table.find(one.token.as_bytes()).unwrap();
        assert_eq!(
            (found.name.as_str(), found.role, found.max_jobs),
            ("judge", Role::Submit, Some(7))
        );
        let longer = format!("{}x", one.token);
        let shorter = &one.token[..one.token.len() - 1];
        for wrong in [
            "",
            &two.token,
            &one.sha256,
            &longer,
            shorter,
            &"x".repeat(10_000),
        ] {
            assert!(table.find(wrong.as_bytes()).is_none(), "{wrong}");
        }
    }

    #[test]
    fn hash_is_sha_256() {
        let abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        let table = parse(&entry("a", abc, "")).unwrap();
        assert!(table.find(b"abc").is_some());
    }

    #[test]
    fn invalid_file_is_reported_without_secrets() {
        let hash = "0".repeat(64);
        let good = entry("a", &hash, "");
        for (text, words) in [
            (String::new(), "no [[token]]"),
            (entry("a", "quorun_oops", ""), "64 hexadecimal digits"),
            (entry("", &hash, ""), "name should be"),
            (entry("a b", &hash, ""), "name should be"),
            (entry("-a", &hash, ""), "name should be"),
            (entry(&"a".repeat(65), &hash, ""), "name should be"),
            (entry("quorun_oops", &hash, ""), "not the token"),
            (entry("a", &hash, "burst = 3"), "without requests_per_s"),
            (entry("a", &hash, "requests_per_s = 0"), "at least 1"),
            (entry("a", &hash, "max_jobs = 0"), "at least 1"),
            (entry("a", &hash, "queue_percent = 101"), "1 to 100"),
            (
                entry("a", &hash, "max_priority = \"oops\""),
                "role should be read, submit or admin, and max_priority",
            ),
            (
                entry("a", &hash, "tokn = \"quorun_oops\""),
                "unknown key tokn",
            ),
            (good.clone() + &good, "same sha256"),
            ("[[token]]\nname = \"a\"\n".to_owned(), "missing field"),
            ("quorun_oops".to_owned(), "(line 1)"),
            (
                "[[token]]\nrole = \"quorun_oops\"\n".to_owned(),
                "role should be read, submit or admin, and max_priority",
            ),
        ] {
            let error = format!("{:#}", parse(&text).unwrap_err());
            assert!(error.contains(words), "{text}: {error}");
            assert!(!error.contains("oops"), "{error}");
        }
    }

    #[test]
    fn reload_keeps_buckets_and_ignores_invalid_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens.toml");
        let (one, two) = (generate().unwrap(), generate().unwrap());
        let limited = "requests_per_s = 1\nburst = 2";
        std::fs::write(&path, entry("a", &one.sha256, limited)).unwrap();
        let tokens = Tokens::open(&path).unwrap();
        let take = |new: &NewToken| {
            let table = tokens.now();
            let token = table.find(new.token.as_bytes()).unwrap();
            let bucket = token.requests.as_ref().unwrap();
            bucket.take(std::time::Instant::now()).unwrap().left
        };
        assert_eq!(take(&one), 1);
        let both = entry("a", &one.sha256, limited) + &entry("b", &two.sha256, limited);
        std::fs::write(&path, &both).unwrap();
        tokens.reread();
        assert_eq!((take(&one), take(&two)), (0, 1));
        std::fs::write(&path, "nonsense").unwrap();
        tokens.reread();
        assert_eq!(tokens.now().len(), 2);
        std::fs::write(&path, entry("b", &two.sha256, limited)).unwrap();
        tokens.reread();
        assert!(tokens.now().find(one.token.as_bytes()).is_none());
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in ".*") {
            let _ = parse(&text);
            let _ = parse(&format!("[[token]]\nname = \"a\"\nrole = \"read\"\nsha256 = \"{}\"", text.escape_default()));
        }

        #[test]
        fn lookup_never_panics(presented in prop::collection::vec(any::<u8>(), 0..600)) {
            let table = parse(&entry("a", &"0".repeat(64), "")).unwrap();
            prop_assert!(table.find(&presented).is_none());
        }
    }
}
