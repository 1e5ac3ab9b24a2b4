//! Golden tests of the encoding of everything that the ledger stores or sends. `golden/written.txt`
//! has the bytes that this version writes. `golden/read.txt` has bytes that older versions wrote,
//! and the values they must always decode to.
//!
//! A difference in `written.txt` is a change of the format. An intended change takes three steps:
//!
//! - Update the file with `UPDATE_GOLDENFILES=1 cargo test -p quorun-ledger --test integration encodings::`.
//! - Add the former bytes to `read.txt` as a new block.
//! - Make sure that nodes with the old and the new version still compute the same ledger, because a
//!   cluster contains both during an upgrade.

mod any_input;
mod end_users;
mod problems;
mod rejudgings;
mod samples;
mod sessions;
mod tokens;
mod values;

use std::error::Error;
use std::fmt::{Debug, Write as _};

use quorun_ledger::rejudging::RejudgingId;
use quorun_ledger::view::KeyRecord;
use quorun_ledger::{Admission, Batch, Command, Counters, Node, OwnerLoad, Reply, Settings, keys};
use quorun_model::codec::{decode, encode};
use quorun_model::{Delivery, FileTotals, Job, JobSpec, LanguageEntry, Output, StoredFile};
use samples::sample;
use serde::de::DeserializeOwned;

use crate::common::{file, id};

fn play(name: &str) {
    let path = format!("{}/tests/golden/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    goldenscript::run(&mut Bench, path).unwrap();
}

#[test]
fn writes_golden_bytes() {
    play("written");
}

#[test]
fn reads_golden_bytes() {
    play("read");
}

/// Runs the commands of the golden files: `encode NAME` prints the bytes of a sample, `keys` prints
/// all keys, and `decode KIND BYTES...` prints the decoded value.
struct Bench;

impl goldenscript::Runner for Bench {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        line: &goldenscript::Command,
        _: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let mut args = line.consume_args();
        let output = match line.name.as_str() {
            "encode" => hex(&sample(args.next_pos().ok_or("no name")?)?),
            "keys" => all_keys(),
            "decode" => {
                let kind = args.next_pos().ok_or("no kind")?;
                let bytes: String = std::iter::from_fn(|| args.next_pos()).collect();
                read(kind, &unhex(&bytes)?)?
            }
            other => return Err(format!("there is no {other}").into()),
        };
        args.reject_next()?;
        Ok(output)
    }
}

/// Formats bytes as hexadecimal digits, 32 bytes per line.
fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    for line in bytes.chunks(32) {
        for byte in line {
            let _ = write!(text, "{byte:02x}");
        }
        text.push('\n');
    }
    text
}

fn unhex(text: &str) -> Result<Vec<u8>, Box<dyn Error>> {
    if !text.len().is_multiple_of(2) || !text.is_ascii() {
        return Err("not pairs of digits".into());
    }
    (0..text.len())
        .step_by(2)
        .map(|at| Ok(u8::from_str_radix(&text[at..at + 2], 16)?))
        .collect()
}

/// Decodes a value and encodes it again, because this version must be able to write what it reads.
fn render<T: DeserializeOwned + serde::Serialize + Debug>(
    bytes: &[u8],
) -> Result<String, Box<dyn Error>> {
    let value: T = decode(bytes).map_err(|error| {
        // Omit the list of known variants, which grows with every new command.
        let text = error.to_string();
        text.split(", expected one of")
            .next()
            .unwrap_or_default()
            .to_owned()
    })?;
    Ok(compared(&value, &encode(&value), bytes))
}

/// Types that were renamed after entries of `read.txt` had been written: the name in `Debug`, and
/// the one in the file. The entries never change.
const RENAMED: [(&str, &str); 4] = [
    ("FairQueue {", "Rounds {"),
    ("LevelScheduler {", "Turns {"),
    ("OwnerQueue {", "Turn {"),
    ("QueueSize {", "Waiting {"),
];

/// Formats a value, and tells whether this version encodes it to the same bytes.
fn compared(value: &impl Debug, today: &[u8], read: &[u8]) -> String {
    let same = if today == read {
        "written the same"
    } else {
        "written anew"
    };
    let mut text = format!("{value:#?}");
    for (name, written) in RENAMED {
        text = text.replace(name, written);
    }
    format!("{text}\n{same}")
}

fn read(kind: &str, bytes: &[u8]) -> Result<String, Box<dyn Error>> {
    match kind {
        "batch" => render::<Batch>(bytes),
        "command" => render::<Command>(bytes),
        "reply" => render::<Reply>(bytes),
        "job" => render::<Job>(bytes),
        "spec" => render::<JobSpec>(bytes),
        "output" => render::<Output>(bytes),
        "node" => render::<Node>(bytes),
        "key" => render::<KeyRecord>(bytes),
        "owner-load" => render::<OwnerLoad>(bytes),
        "counters" => {
            let counters = Counters::decode(bytes)?;
            Ok(compared(&counters, &counters.encode(), bytes))
        }
        "admission" => render::<Admission>(bytes),
        "settings" => render::<Settings>(bytes),
        "delivery" => render::<Delivery>(bytes),
        "language" => render::<LanguageEntry>(bytes),
        "stored-file" => render::<StoredFile>(bytes),
        "file-totals" => render::<FileTotals>(bytes),
        other => Err(format!("there is no kind {other}").into()),
    }
}

fn all_keys() -> String {
    let all = [
        ("admission", keys::admission(258)),
        ("age", keys::age(1 << 40, id(3))),
        ("attempt", keys::attempt(258, id(3))),
        ("checkpoint", keys::checkpoint(uuid::Uuid::from_u128(7))),
        ("counters", keys::COUNTERS.to_vec()),
        ("delivery", keys::delivery(id(3))),
        ("due", keys::due(1 << 40, id(3))),
        ("expiry", keys::expiry(1 << 40, id(3))),
        ("all-files", keys::ALL_FILES.to_vec()),
        ("file", keys::file(file(7), "o")),
        ("file-expiry", keys::file_expiry(1 << 40, file(7), "o")),
        ("file-totals", keys::file_totals("o")),
        (
            "file-of-problem",
            keys::file_of_problem(file(7), "o", "sum"),
        ),
        ("owned-file", keys::owned_file("o", file(7))),
        ("gone-file", keys::gone_file(file(7))),
        ("grades", keys::grades("o", "sum", "s", None)),
        ("identity", keys::IDENTITY.to_vec()),
        ("idempotency", keys::idempotency(None, "k")),
        ("idempotency-of-owner", keys::idempotency(Some("o"), "k")),
        ("job", keys::job(id(3))),
        ("language", keys::language("zig")),
        ("language-changes", keys::LANGUAGE_CHANGES.to_vec()),
        ("node", keys::node(258)),
        ("output", keys::output(id(3))),
        ("owned", keys::owned("o", id(3))),
        ("owner-load", keys::owner_load("o")),
        ("problem", keys::problem("o", "sum")),
        ("problem-count", keys::problem_count("o")),
        ("purged", keys::purged(id(3))),
        ("queued", keys::queued("c", 1 << 63)),
        (
            "queued-in-round",
            keys::queued_in_round("c", 1 << 63, id(3)),
        ),
        ("rejudged", keys::rejudged(RejudgingId::from_u128(7), id(3))),
        ("rejudging", keys::rejudging(RejudgingId::from_u128(7))),
        ("removed", keys::removed(258)),
        ("settings", keys::SETTINGS.to_vec()),
        ("spec", keys::spec(id(3))),
        ("undelivered", keys::undelivered(1 << 40, id(3))),
    ];
    all.iter()
        .map(|(name, key)| format!("{name} {}", hex(key)))
        .collect()
}
