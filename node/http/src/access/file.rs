//! The token file of `--tokens`. Its tokens need no cluster, so it also has the first admin.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use anyhow::{Context, bail, ensure};
use futures::future::BoxFuture;
use quorun_api::token::EndUserLimits;
use quorun_engine::tokens::check_grant;
use quorun_ledger::token::{Grant, TokenHash};
use quorun_model::Priority;
use quorun_text::document::text_of;
use serde::Deserialize;
use subtle::ConstantTimeEq;
use tracing::{error, info};

use super::reload;
use super::secret::{Source, hash_of};
use super::tokens::{Role, Scope, Token, end_user_limits};

/// Maximum length of a token, in bytes. A longer one is rejected without hashing it.
const MAX_LENGTH: usize = 256;
/// Maximum number of tokens in a file.
const MAX_TOKENS: usize = 100_000;

/// Entry of the token file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    role: Role,
    sha256: String,
    scopes: Option<BTreeSet<Scope>>,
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
    #[serde(default)]
    end_user_limits: EndUserLimits,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    token: Vec<Entry>,
}

/// Valid tokens by their hash.
#[derive(Default)]
pub struct Table(HashMap<TokenHash, Arc<Token>>);

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} tokens", self.len())
    }
}

impl Table {
    /// Parses a token file.
    ///
    /// # Errors
    /// Returns an error if the file is invalid. The error never contains the text of a secret.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let file: File = toml::from_str(text).map_err(|error| without_source(&error, text))?;
        ensure!(
            !file.token.is_empty(),
            "the file has no [[token]] entry; create one with `quorun token new`"
        );
        ensure!(
            file.token.len() <= MAX_TOKENS,
            "it has {} tokens; at most {MAX_TOKENS}",
            file.token.len()
        );
        let mut tokens = HashMap::with_capacity(file.token.len());
        for (n, entry) in file.token.into_iter().enumerate() {
            let number = n + 1;
            let token = entry
                .into_token()
                .with_context(|| format!("[[token]] number {number}"))?;
            let name = token.grant.name.clone();
            if let Some(other) = tokens.insert(token.hash, Arc::new(token)) {
                bail!(
                    "[[token]] number {number} of {name} has the same sha256 as one of {}",
                    other.grant.name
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
        // The duration of the lookup may reveal something about the stored hashes, but nothing
        // about a token: finding a token with a given hash takes as many attempts as guessing the
        // token itself.
        let hash = hash_of(presented);
        let token = self.get(hash)?;
        bool::from(token.hash.as_bytes().ct_eq(hash.as_bytes())).then_some(token)
    }

    /// Returns the token with this hash.
    pub(super) fn get(&self, hash: TokenHash) -> Option<&Arc<Token>> {
        self.0.get(&hash)
    }

    /// Returns all tokens, by name and id.
    #[must_use]
    pub fn all(&self) -> Vec<&Token> {
        let mut all: Vec<&Token> = self.0.values().map(Arc::as_ref).collect();
        all.sort_by_key(|token| (token.grant.name.clone(), token.hash));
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
            "unknown key {}; valid keys: name, role, sha256, scopes, requests_per_s, burst, max_jobs, queue_percent, max_priority, inherits, root, requires and end_user_limits",
            rest.split('`').next().unwrap_or_default()
        ),
        None if error.message().starts_with("missing field `") => error.message().to_owned(),
        None if message.starts_with("unknown variant") => {
            "role should be read, submit or admin, and max_priority high, normal or low; the scopes are jobs, sessions, problems, files and environments".to_owned()
        }
        None => message.trim_end().to_owned(),
    };
    anyhow::anyhow!("{named}{place}")
}

impl Entry {
    fn into_token(self) -> anyhow::Result<Token> {
        let grant = check_grant(Grant {
            name: self.name,
            role: self.role,
            scopes: self.scopes,
            requests_per_s: self.requests_per_s,
            burst: self.burst,
            max_jobs: self.max_jobs,
            queue_percent: self.queue_percent,
            max_priority: self.max_priority,
            inherits: self.inherits,
            root: self.root,
            requires: self.requires,
            end_user_limits: end_user_limits(self.end_user_limits),
        })?;
        let hash = self.sha256.parse().ok().context(
            "sha256 should be 64 hexadecimal digits: the SHA-256 of the token, never the token itself",
        )?;
        Ok(Token {
            hash,
            source: Source::File,
            grant,
            expires_ms: None,
            temporary: None,
        })
    }
}

/// Tokens of a file that is reloaded when it changes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TokenFile {
    path: Arc<PathBuf>,
    table: Arc<RwLock<Arc<Table>>>,
}

impl TokenFile {
    /// Reads the file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is invalid.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let table = read(path)?;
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
        match read(&self.path) {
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

fn read(path: &Path) -> anyhow::Result<Table> {
    let text = text_of(path).context("--tokens")?;
    Table::parse(&text).with_context(|| format!("--tokens: {}", path.display()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(name: &str, sha256: &str, more: &str) -> String {
        format!("[[token]]\nname = \"{name}\"\nrole = \"submit\"\nsha256 = \"{sha256}\"\n{more}\n")
    }

    fn parse(text: &str) -> anyhow::Result<Table> {
        Table::parse(text)
    }

    struct NewToken {
        token: String,
        sha256: String,
    }

    fn generate() -> NewToken {
        let token = crate::access::secret::generate(Source::File).unwrap();
        NewToken {
            sha256: hash_of(token.as_bytes()).to_string(),
            token,
        }
    }

    #[test]
    fn finds_token_by_hash() {
        let (one, two) = (generate(), generate());
        assert_ne!(one.token, two.token);
        assert!(one.token.len() > 40 && one.token.starts_with("quorun_"));
        let table = parse(&entry("judge", &one.sha256, "max_jobs = 7")).unwrap();
        let found = table.find(one.token.as_bytes()).unwrap();
        assert_eq!(
            (
                found.grant.name.as_str(),
                found.grant.role,
                found.grant.max_jobs
            ),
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
            (entry("a", &hash, "scopes = [\"oops\"]"), "the scopes are"),
            (entry("a", &hash, "scopes = []"), "scopes is empty"),
            (
                entry("a", &hash, "end_user_limits.jobs = 1"),
                "unknown key jobs",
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
    fn reload_ignores_invalid_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens.toml");
        let (one, two) = (generate(), generate());
        std::fs::write(&path, entry("a", &one.sha256, "")).unwrap();
        let tokens = TokenFile::open(&path).unwrap();
        let both = entry("a", &one.sha256, "") + &entry("b", &two.sha256, "");
        std::fs::write(&path, &both).unwrap();
        tokens.reread();
        std::fs::write(&path, "nonsense").unwrap();
        tokens.reread();
        assert_eq!(tokens.now().len(), 2);
        std::fs::write(&path, entry("b", &two.sha256, "")).unwrap();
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
