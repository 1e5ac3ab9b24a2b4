//! Saved states in the form of the second release, and their conversion.
//!
//! Such a state has only the home directory and the variables. It is one file: the length of its index, the
//! index in JSON, the contents of the files, and the variables. Large contents are *parts*, further files
//! that have their SHA-256 as their name. The kernel still saves its variables in this form, without files.
//!
//! A state is imported whenever it is read, until a new run gives its session a checkpoint.

use std::collections::{BTreeMap, HashMap};

use quorun_engine::files::Files;
use quorun_model::checkpoint::{Checkpoint, Segment};
use quorun_model::{Content, SourceFile};
use quorun_sandbox::kernel::{PARTS, STATE};
use quorun_warden::checkpoint::{
    DIRECTORY, Extent, HOME_OWNER, Inode, LINK, Place, REGULAR, Record, State, TYPE, cut,
};
use quorun_warden::protocol::container;
use quorun_warden::protocol::container::HOME;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::archive::{READERS, damaged};
use crate::error::Error;

/// Maximum size of an index, and of all contents that it names, in bytes. A program can write any index.
const MAX_INDEX: usize = 16 << 20;
const MAX_CONTENTS: u64 = 4 << 30;

/// Members of an index as they are written. The order within `variables` is that of their bytes.
type Members = BTreeMap<String, Box<RawValue>>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Index {
    files: Vec<Listed>,
    /// Parts of the variables, by context.
    buffers: BTreeMap<String, Vec<String>>,
    run: u32,
}

/// A file, directory or link in an index.
#[derive(Debug, Deserialize)]
struct Listed {
    #[serde(with = "serde_bytes")]
    path: Vec<u8>,
    mode: u32,
    size: u64,
    mtime: i128,
    /// Name of the part with the content, unless it is in the state.
    part: Option<String>,
    #[serde(default)]
    offset: u64,
}

/// Returns a name as bytes. Python writes those that are no text as surrogates.
fn name_bytes(mut name: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(name.len());
    while let [first, rest @ ..] = name {
        let (byte, rest) = match name {
            [0xed, 0xb2, byte, rest @ ..] => (*byte, rest),
            [0xed, 0xb3, byte, rest @ ..] => (byte.wrapping_add(0x40), rest),
            _ => (*first, rest),
        };
        bytes.push(byte);
        name = rest;
    }
    bytes
}

/// Returns the index of a state, and what follows it.
fn split(state: &[u8]) -> Result<(&[u8], &[u8]), Error> {
    let (length, rest) = state
        .split_first_chunk()
        .ok_or_else(|| damaged("their list is missing"))?;
    let length = usize::try_from(u64::from_be_bytes(*length))
        .ok()
        .filter(|length| *length <= MAX_INDEX);
    length
        .and_then(|length| rest.split_at_checked(length))
        .ok_or_else(|| damaged("their list is too large"))
}

fn joined(index: &Members, variables: &[u8]) -> Result<Vec<u8>, Error> {
    let index = serde_json::to_vec(index).map_err(damaged)?;
    Ok([&(index.len() as u64).to_be_bytes()[..], &index, variables].concat())
}

/// Returns the record of a path whose content is at an offset of a segment.
fn record(
    path: Vec<u8>,
    (mode, mtime): (u32, i128),
    content: &[u8],
    (segment, offset): (u32, u64),
) -> Result<Vec<u8>, Error> {
    let mut extents = Vec::new();
    let of_type = |wanted| if mode & TYPE == wanted { content } else { &[] };
    cut(of_type(REGULAR), |at, hash, chunk| {
        extents.push(Extent {
            at,
            hash,
            place: Place {
                segment,
                offset: offset + at,
                length: chunk.len() as u32,
            },
        });
        Ok(())
    })
    .map_err(damaged)?;

    let inode = Inode {
        mode,
        owner: (HOME_OWNER, HOME_OWNER),
        modified: (
            mtime.div_euclid(1_000_000_000) as i64,
            mtime.rem_euclid(1_000_000_000) as u32,
        ),
        size: content.len() as u64,
        target: of_type(LINK).into(),
        extents: extents.into(),
        ..Inode::default()
    };
    Record {
        path,
        since: 0,
        state: State::Present(inode),
    }
    .encode()
    .map_err(damaged)
}

/// Returns a state as a checkpoint. Its files become segments as they are. One more has the records and
/// the variables, and is inline whatever its size.
pub(crate) async fn import(files: &Files, state: &[SourceFile]) -> Result<Checkpoint, Error> {
    let Some(main) = state.iter().find(|file| file.name == STATE) else {
        return Ok(Checkpoint::default());
    };
    let _turn = READERS.acquire().await;
    let main = files.read(&main.content).await?;
    let (text, _) = split(&main)?;
    let index: Index = serde_json::from_slice(text).map_err(damaged)?;

    // Contents that are in no part follow the index, and the variables follow them.
    let mut by_holder = HashMap::<_, Vec<_>>::new();
    let mut end = text.len() as u64 + 8;
    let mut total = 0_u64;
    for mut file in index.files {
        if file.part.is_none() {
            file.offset = end;
            end = end.saturating_add(file.size);
        }
        total = total.saturating_add(file.size);
        by_holder
            .entry(
                file.part
                    .as_ref()
                    .map_or_else(|| STATE.to_owned(), |part| format!("{PARTS}{part}")),
            )
            .or_default()
            .push(file);
    }
    let short = || damaged("a content is missing");
    let variables = main
        .get(end as usize..)
        .filter(|_| total <= MAX_CONTENTS)
        .ok_or_else(short)?;

    let mut members: Members = serde_json::from_slice(text).map_err(damaged)?;
    members.remove("files");
    let mut last = joined(&members, variables)?;
    let id = state.len() as u32;
    let records_at = last.len() as u64;
    let state_path = |name: &str| format!("{}/{name}", container::STATE).into_bytes();
    last.extend(record(
        state_path("state"),
        (REGULAR | 0o644, 0),
        &last,
        (id, 0),
    )?);
    last.extend(record(
        state_path("parts"),
        (DIRECTORY | 0o777, 0),
        &[],
        (id, 0),
    )?);

    let mut segments = Vec::new();
    for (id, holder) in (0..).zip(state) {
        let bytes = files.read(&holder.content).await?;
        for file in by_holder.remove(&holder.name).unwrap_or_default() {
            tokio::task::consume_budget().await;
            let content = bytes
                .get(file.offset as usize..)
                .and_then(|rest| rest.get(..file.size as usize))
                .ok_or_else(short)?;
            last.extend(record(
                [HOME.as_bytes(), b"/", &name_bytes(&file.path)].concat(),
                (file.mode, file.mtime),
                content,
                (id, file.offset),
            )?);
        }
        if let Some(part) = holder
            .name
            .strip_prefix(PARTS)
            .filter(|part| index.buffers.values().flatten().any(|name| name == part))
        {
            last.extend(record(
                state_path(&format!("parts/{part}")),
                (REGULAR | 0o644, 0),
                &bytes,
                (id, 0),
            )?);
        }
        segments.push(Segment {
            id,
            records_at: bytes.len() as u64,
            content: holder.content.clone(),
        });
    }

    segments.push(Segment {
        id,
        records_at,
        content: Content::Inline(last.into()),
    });
    if !by_holder.is_empty() {
        return Err(short());
    }
    Ok(Checkpoint {
        run: index.run,
        segments,
        ..Checkpoint::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_are_no_text_survive_an_index() {
        let name = b"caf\xc3\xa9 \"\xff\x80\n";
        let index = r#"{"files": [
            {"path": "café \"\udcff\udc80\n", "mode": 0, "size": 0, "mtime": -1}
        ]}"#;
        assert_eq!(
            name_bytes(&serde_json::from_str::<Index>(index).unwrap().files[0].path),
            name
        );
    }
}
