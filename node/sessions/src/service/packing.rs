//! Turns many small writes into one call, so that they need one stored file and one process.

use quorun_engine::caller::Principal;
use quorun_model::action::{FileAction, FileCall};
use quorun_model::{Content, StoredContent};

use super::Sessions;
use crate::error::Error;

/// Size up to which the content of such a call stays in the log, in bytes.
const INLINE: usize = 8 << 10;

/// Returns the content of a call that can be packed.
fn small_write(call: &FileCall) -> Option<&[u8]> {
    match (&call.action, &call.content) {
        (FileAction::Write { .. }, Content::Inline(bytes)) => Some(bytes),
        _ => None,
    }
}

impl Sessions {
    /// Returns calls with the same effect.
    pub(super) async fn pack(
        &self,
        principal: &Principal,
        calls: &[FileCall],
    ) -> Result<Vec<FileCall>, Error> {
        let are_alike = |one: &FileCall, next: &FileCall| {
            small_write(one).is_some() && small_write(next).is_some() && one.action == next.action
        };
        let groups: Vec<&[FileCall]> = calls.chunk_by(are_alike).collect();

        let mut packed = Vec::new();
        for group in groups {
            let contents: Option<Vec<&[u8]>> = group.iter().map(small_write).collect();
            let contents = match contents {
                Some(contents) if contents.len() > 1 || contents[0].len() > INLINE => contents,
                _ => {
                    packed.extend_from_slice(group);
                    continue;
                }
            };

            let mut bytes = Vec::new();
            for (call, content) in group.iter().zip(contents) {
                for part in [call.path.as_bytes(), content] {
                    bytes.extend((part.len() as u32).to_be_bytes());
                    bytes.extend_from_slice(part);
                }
            }

            let size = bytes.len() as u64;
            let content = if bytes.len() <= INLINE {
                Content::Inline(bytes.into())
            } else {
                let hash = self.node.submissions.store(principal, bytes.into()).await?;
                Content::Stored(StoredContent { hash, size })
            };
            packed.push(FileCall {
                path: String::new(),
                action: FileAction::Each(Box::new(group[0].action.clone())),
                content,
            });
        }
        Ok(packed)
    }
}
