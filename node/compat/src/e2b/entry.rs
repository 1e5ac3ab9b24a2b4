//! Descriptions of files, as clients see them.

use quorun_http::render::values;
use quorun_sessions::FileInfo;
use quorun_sessions::checkpoint::{DIRECTORY, FIFO, LINK, TYPE};
use serde_json::{Map, Value, json};

use super::disk;

/// Beginning of the names of the extended attributes that are a file's metadata.
pub const METADATA: &str = "e2b.";

pub const fn is_directory(file: &FileInfo) -> bool {
    file.mode & TYPE == DIRECTORY
}

/// Returns what the answer to an upload says of a file.
pub fn brief(path: &str, attributes: &[(String, String)]) -> Value {
    let mut entry = json!({ "name": path.rsplit('/').next(), "path": path, "type": "file" });
    let metadata = attributes
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(METADATA)?.to_owned(), json!(value))));
    let metadata = Map::from_iter(metadata);
    if !metadata.is_empty() {
        entry["metadata"] = metadata.into();
    }
    entry
}

pub fn render(file: &FileInfo) -> Value {
    let (kind, letter) = match file.mode & TYPE {
        LINK => ("FILE_TYPE_SYMLINK", 'L'),
        DIRECTORY => ("FILE_TYPE_DIRECTORY", 'd'),
        FIFO => ("FILE_TYPE_FILE", 'p'),
        _ => ("FILE_TYPE_FILE", '-'),
    };
    let rights = "rwxrwxrwx".char_indices();
    let rights = rights.map(|(n, right)| {
        if file.mode & (0o400 >> n) == 0 {
            '-'
        } else {
            right
        }
    });
    let mut entry = brief(&file.path, &file.attributes);
    entry["type"] = kind.into();
    entry["size"] = file.size.to_string().into();
    entry["mode"] = (file.mode & 0o777).into();
    entry["permissions"] = String::from_iter([letter].into_iter().chain(rights)).into();
    entry["owner"] = json!(file.owner);
    entry["group"] = json!(file.group);
    entry["modifiedTime"] = json!(values::time(file.modified_ms));
    if let Some(target) = disk::target(file) {
        entry["symlinkTarget"] = target.into();
    }
    entry
}
