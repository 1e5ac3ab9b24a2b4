//! Contents that are stored as files before a submission refers to them.

use std::io::{self, BufRead as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures::{Stream, TryStreamExt as _, stream};
use http::{Method, StatusCode};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use indicatif::ProgressBar;
use quorun_api::file::StoredFile;
use quorun_client::error::usage;
use quorun_client::{Client, RequestBody, success_body};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tokio_util::io::ReaderStream;

use crate::progress;
use crate::upload_many::{Storable, store_all};

/// Number of bytes that are read from a file at a time.
const PIECE: usize = 256 << 10;
/// Size above which a single content is stored, in bytes.
pub const LARGE: usize = 512 << 10;
/// Parts of a submission, each with the maximum size in bytes of all contents that are sent with it.
/// These are the default limits of a node.
const PARTS: [(&str, usize); 5] = [
    ("unit_tests", 4 << 20),
    ("files", 512 << 10),
    ("tests", 4 << 20),
    ("checker", 512 << 10),
    ("interactor", 512 << 10),
];
/// Members that have a content, each with the member for the SHA-256 of a stored one.
const MEMBERS: [(&str, &str); 3] = [
    ("content", "sha256"),
    ("expected", "expected_sha256"),
    ("stdin", "stdin_sha256"),
];

/// Returns the API path of a file. Rejects anything that is not a SHA-256.
pub fn path(sha256: &str) -> anyhow::Result<String> {
    let right = sha256.len() == 64 && sha256.bytes().all(|byte| byte.is_ascii_hexdigit());
    let wrong = || {
        usage(&anyhow::anyhow!(
            "\"{sha256}\" is not the SHA-256 of a file"
        ))
    };
    ensure!(right, wrong());
    Ok(format!("/v1/files/{}", sha256.to_ascii_lowercase()))
}

/// Stores content of this hash and length unless the cluster has it. Returns the stored file, and
/// whether it was sent.
pub async fn store(
    client: &Client,
    sha256: &str,
    length: u64,
    open: &(dyn Fn() -> RequestBody + Send + Sync),
) -> anyhow::Result<(StoredFile, bool)> {
    let path = path(sha256)?;
    let known = client.send(Method::HEAD, &path, None).await?;
    let time = |name| known.headers().get(name)?.to_str().ok().map(str::to_owned);
    if known.status() == StatusCode::OK
        && let Some(created_at) = time("quorun-created-at")
        && let Some(expires_at) = time("quorun-expires-at")
    {
        let file = StoredFile {
            created_at,
            expires_at,
            sha256: sha256.to_owned(),
            size: length,
            ..StoredFile::default()
        };
        return Ok((file, false));
    }
    let stored = success_body(client.upload(&path, length, open).await?).await?;
    Ok((stored, true))
}

/// Returns the SHA-256 of a file in hexadecimal digits, and its length.
pub fn hash(file: &Path) -> io::Result<(String, u64)> {
    let mut hash = Sha256::new();
    let mut file = io::BufReader::with_capacity(64 << 10, std::fs::File::open(file)?);
    let mut length = 0;
    loop {
        let piece = file.fill_buf()?;
        if piece.is_empty() {
            return Ok((hex::encode(hash.finalize()), length));
        }
        hash.update(piece);
        let size = piece.len();
        file.consume(size);
        length += size as u64;
    }
}

/// Returns the content of a file, which is read while it is sent.
pub fn content(file: PathBuf, bar: &ProgressBar) -> RequestBody {
    let opened = async move {
        let file = tokio::fs::File::open(file).await?;
        io::Result::Ok(ReaderStream::with_capacity(file, PIECE))
    };
    body(stream::once(opened).try_flatten(), bar)
}

fn body(
    pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    bar: &ProgressBar,
) -> RequestBody {
    let bar = bar.clone();
    let pieces = pieces.inspect_ok(move |piece| bar.inc(piece.len() as u64));
    StreamBody::new(pieces.map_ok(Frame::data).err_into()).boxed_unsync()
}

/// Returns bytes as a body that advances the bar while it is sent.
pub fn in_pieces(whole: Bytes, bar: &ProgressBar) -> RequestBody {
    let starts = (0..whole.len()).step_by(PIECE);
    let piece = move |start| Ok(whole.slice(start..whole.len().min(start + PIECE)));
    body(stream::iter(starts.map(piece)), bar)
}

/// A content of a submission that is stored.
struct InMemory {
    label: String,
    sha256: String,
    bytes: Bytes,
}

impl Storable for InMemory {
    fn label(&self) -> &str {
        &self.label
    }

    fn sha256(&self) -> &str {
        &self.sha256
    }

    fn size(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn copy(&self, to: &mut dyn io::Write) -> anyhow::Result<()> {
        Ok(to.write_all(&self.bytes)?)
    }

    fn body(&self, bar: &ProgressBar) -> RequestBody {
        in_pieces(self.bytes.clone(), bar)
    }
}

/// A content in a submission.
struct Content {
    /// JSON pointer to the object that has it.
    object: String,
    /// Member of the object, and the one for the SHA-256.
    member: (&'static str, &'static str),
    length: usize,
}

/// Finds the contents in an object, and in the files and objects below it.
fn find(value: &Value, pointer: &str, found: &mut Vec<Content>) {
    for (n, item) in value.as_array().into_iter().flatten().enumerate() {
        find(item, &format!("{pointer}/{n}"), found);
    }
    for member in MEMBERS {
        if let Some(text) = text_of(value, member.0) {
            found.push(Content {
                object: pointer.to_owned(),
                member,
                length: text.len(),
            });
        }
    }
    for list in ["files", "hidden_files"] {
        if !pointer.is_empty() && value[list].is_array() {
            find(&value[list], &format!("{pointer}/{list}"), found);
        }
    }
}

/// Returns a content as it is in an object: as text or in base64.
fn text_of<'a>(object: &'a Value, member: &str) -> Option<&'a str> {
    let text = object.get(member).and_then(Value::as_str);
    text.or_else(|| object.get(format!("{member}_base64"))?.as_str())
}

/// Returns the contents of a submission that are too large to be sent with it.
fn too_large(request: &Value) -> Vec<Content> {
    let mut large = Vec::new();
    let parts = PARTS.iter().map(|(part, most)| (*part, *most));
    for (part, most) in parts.chain([("", usize::MAX)]) {
        let (value, pointer) = match part {
            "" => (request, String::new()),
            part => (&request[part], format!("/{part}")),
        };
        let mut found = Vec::new();
        find(value, &pointer, &mut found);
        found.sort_by_key(|content| std::cmp::Reverse(content.length));
        let mut total: usize = found.iter().map(|content| content.length).sum();
        large.extend(found.into_iter().take_while(|content| {
            let is_large = content.length > LARGE || total > most;
            total -= content.length;
            is_large
        }));
    }
    large
}

/// Stores contents in a cluster, and shows the progress on a terminal.
pub struct Uploads<'a> {
    client: &'a Client,
    bar: ProgressBar,
}

impl Drop for Uploads<'_> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

impl<'a> Uploads<'a> {
    pub fn new(client: &'a Client) -> Self {
        Self {
            client,
            bar: progress::bar(0),
        }
    }

    /// Prints a line without disturbing the progress bar.
    pub fn print(&self, line: &str) {
        self.bar.suspend(|| println!("{line}"));
    }

    /// Stores a file unless the cluster has it. `-` is the stdin of this process.
    pub async fn file(&self, file: &Path) -> anyhow::Result<StoredFile> {
        self.file_as(file, file.display().to_string()).await
    }

    /// Stores a file, which the progress and errors call `label`.
    pub async fn file_as(&self, file: &Path, label: String) -> anyhow::Result<StoredFile> {
        let is_stdin = file.as_os_str() == "-";
        let read = || {
            let is_file = !is_stdin && std::fs::metadata(file)?.is_file();
            is_file.then(|| hash(file)).transpose()
        };
        let read = read().with_context(|| label.clone());
        let open = || {
            if is_stdin {
                let stdin = ReaderStream::with_capacity(tokio::io::stdin(), PIECE);
                return body(stdin, &self.bar);
            }
            content(file.to_owned(), &self.bar)
        };
        let stored = match read.map_err(|error| usage(&error))? {
            Some((sha256, length)) => self.store(&label, &sha256, length, &open).await,
            // A pipe can be read only once, so its hash is not known before it is sent.
            None => async { success_body(self.client.add_file(&open).await?).await }.await,
        };
        stored.context(label)
    }

    async fn store(
        &self,
        label: &str,
        sha256: &str,
        length: u64,
        open: &(dyn Fn() -> RequestBody + Send + Sync),
    ) -> anyhow::Result<StoredFile> {
        self.bar.inc_length(length);
        self.bar.set_message(label.to_owned());
        let (stored, was_sent) = store(self.client, sha256, length, open).await?;
        if !was_sent {
            self.bar.inc(length);
        }
        Ok(stored)
    }

    /// Stores a large file, and returns its SHA-256. Returns `None` if the file is not large.
    pub async fn large_file(&self, file: &Path) -> anyhow::Result<Option<String>> {
        let about = std::fs::metadata(file);
        let is_large = about.is_ok_and(|about| about.is_file() && about.len() > LARGE as u64);
        if !is_large {
            return Ok(None);
        }
        Ok(Some(self.file(file).await?.sha256))
    }

    /// Stores the contents of a submission that are too large to be sent with it, and refers to them.
    pub async fn replace_large(&self, request: &mut Value) -> anyhow::Result<()> {
        let large = too_large(request);
        let checker = &request["checker"];
        let is_exact = *checker == "exact" || checker["type"] == "exact";
        let mut stored = Vec::new();
        for content in &large {
            let label = format!("{}/{}", content.object, content.member.0);
            let bytes = bytes_of(request, content, is_exact).with_context(|| label.clone())?;
            let sha256 = hex::encode(Sha256::digest(&bytes));
            stored.push(InMemory {
                label,
                sha256,
                bytes,
            });
        }
        let contents = Vec::from_iter(stored.iter().map(|content| content as &dyn Storable));
        store_all(self.client, &contents, &self.bar).await?;

        for (content, InMemory { sha256, .. }) in large.into_iter().zip(stored) {
            let (member, reference) = content.member;
            let object = request.pointer_mut(&content.object);
            if let Some(object) = object.and_then(Value::as_object_mut) {
                object.remove(member);
                object.remove(&format!("{member}_base64"));
                object.insert(reference.to_owned(), sha256.into());
            }
        }
        Ok(())
    }
}

/// Returns a content as a node would read it from the submission.
fn bytes_of(request: &Value, content: &Content, is_exact: bool) -> anyhow::Result<Bytes> {
    let member = content.member.0;
    let object = request.pointer(&content.object).unwrap_or(&Value::Null);
    let Some(text) = object[member].as_str() else {
        let base64 = text_of(object, member).unwrap_or_default();
        return Ok(BASE64.decode(base64)?.into());
    };
    let is_of_test = content.object.starts_with("/tests/") && member != "content";
    Ok(if is_of_test && !is_exact {
        quorun_text::unix(text.to_owned()).into()
    } else {
        text.to_owned().into()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn path_requires_hash() {
        let hash = "AB".repeat(32);
        assert_eq!(
            path(&hash).unwrap(),
            format!("/v1/files/{}", "ab".repeat(32))
        );
        for wrong in ["", "../jobs", &hash[1..], &"é".repeat(32)] {
            assert!(path(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn contents_beyond_the_limits_of_a_node_are_large() {
        let of = |kb: usize| "x".repeat(kb << 10);
        let request = json!({
            "language": "python",
            "env": { "stdin": of(600) },
            "files": [
                { "name": "a", "content": of(300) },
                { "name": "b", "content_base64": of(100) },
                { "name": "c", "content": of(200) },
            ],
            "stdin_base64": of(600),
            "tests": [
                { "stdin": of(500), "expected": "" },
                { "stdin": "", "expected": of(513), "files": [{ "name": "d", "content": of(700) }] },
            ],
            "checker": { "type": "program", "files": [{ "name": "e", "content": of(1) }] },
        });
        let names: Vec<_> = too_large(&request)
            .iter()
            .map(|content| format!("{}/{}", content.object, content.member.0))
            .collect();
        let expected = [
            "/files/0/content",
            "/tests/1/files/0/content",
            "/tests/1/expected",
            "/stdin",
        ];
        assert_eq!(names, expected);
        assert!(too_large(&json!({ "source": "x", "stdin": "y" })).is_empty());
    }

    #[test]
    fn line_ends_of_test_cases_are_those_of_a_node() {
        let request = json!({
            "tests": [{ "stdin": "a\r\n", "files": [{ "content": "a\r\n" }] }],
            "stdin_base64": "AP8=",
        });
        let bytes = |object: &str, member, is_exact| {
            let content = Content {
                object: object.to_owned(),
                member: (member, ""),
                length: 0,
            };
            bytes_of(&request, &content, is_exact).unwrap()
        };
        assert_eq!(bytes("/tests/0", "stdin", false), "a\n");
        assert_eq!(bytes("/tests/0", "stdin", true), "a\r\n");
        assert_eq!(bytes("/tests/0/files/0", "content", false), "a\r\n");
        assert_eq!(bytes("", "stdin", false), &b"\0\xff"[..]);
    }
}
