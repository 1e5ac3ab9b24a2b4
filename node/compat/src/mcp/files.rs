//! Text files of a session, as a model reads and edits them.

use std::num::NonZeroUsize;

use futures::TryStreamExt as _;
use quorun_http::error::ApiError;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::Session;
use quorun_sessions::Place;

use super::results::shortened;

/// Maximum size of a file that a tool reads, in bytes.
const MAX_READ: u64 = 8 << 20;
/// Maximum number of characters of the lines in one result, unless the first is longer.
const MAX_PAGE: usize = 8_000;

/// Returns the text of a file.
pub async fn read(
    client: &SessionClient,
    session: &Session,
    path: &str,
) -> Result<String, ApiError> {
    let place = Place {
        user: &client.user,
        session,
        account: None,
        path,
    };
    let (file, mut pieces) = Box::pin(client.sessions.open_file(place)).await?;
    let mut content = Vec::new();
    while let Some(piece) = pieces.try_next().await? {
        content.extend_from_slice(&piece);
        // The file may be growing.
        let size = file.size.max(content.len() as u64);
        if size > MAX_READ {
            let hint = format!("the file has {size} bytes; run code that works on a part of it");
            return Err(ApiError::invalid("path", hint));
        }
    }
    String::from_utf8(content).map_err(|_| ApiError::invalid("path", "the file is not text"))
}

/// Returns some lines of a text, and where to go on if others follow. Without a choice of lines, a long
/// text keeps its beginning and its end.
pub fn lines(
    text: &str,
    offset: Option<NonZeroUsize>,
    limit: Option<NonZeroUsize>,
) -> Result<String, ApiError> {
    let all = text.split_inclusive('\n');
    let count = all.clone().count();
    if offset.is_none() && limit.is_none() {
        let short = shortened(text);
        return Ok(match short == text {
            true => short,
            false => format!("{short}\n[{count} lines; choose some with offset and limit]"),
        });
    }
    let first = offset.map_or(1, NonZeroUsize::get);
    if first > count.max(1) {
        return Err(ApiError::invalid(
            "offset",
            format!("offset: the file has {count} lines"),
        ));
    }
    let (mut page, mut size, mut next) = (String::new(), 0, first);
    for line in all
        .skip(first - 1)
        .take(limit.map_or(count, NonZeroUsize::get))
    {
        size += line.chars().count();
        if size > MAX_PAGE && next > first {
            break;
        }
        page += &shortened(line);
        next += 1;
    }
    if next <= count {
        page += &format!("[{count} lines; go on with offset {next}]");
    }
    Ok(page)
}

/// A replacement of text.
pub struct Edit<'a> {
    pub old: &'a str,
    pub new: &'a str,
    /// True if the text may occur several times.
    pub all: bool,
}

impl Edit<'_> {
    /// Returns the new content of a file, and the number of replacements.
    fn apply(&self, content: &str) -> Result<(String, usize), ApiError> {
        let wrong = |why: String| Err(ApiError::invalid("old_text", format!("old_text {why}")));
        if self.old.is_empty() {
            return wrong("is empty; use write_file for a new file".to_owned());
        }
        // A model writes line ends as they are on Linux, whatever the file has.
        let is_windows = content.contains("\r\n") && !self.old.contains('\r');
        let (old, new) =
            match is_windows && !(self.old.contains('\n') && content.contains(self.old)) {
                true => (
                    self.old.replace('\n', "\r\n"),
                    self.new.replace("\r\n", "\n").replace('\n', "\r\n"),
                ),
                false => (self.old.to_owned(), self.new.to_owned()),
            };
        match content.matches(&old).count() {
            0 => wrong("does not occur in the file; read it, and copy the text exactly".to_owned()),
            count if count > 1 && !self.all => wrong(format!(
                "occurs {count} times; include more of its surroundings, or set replace_all"
            )),
            count if count.saturating_mul(new.len()) as u64 > MAX_READ => wrong(format!(
                "occurs so often that the file would grow beyond {MAX_READ} bytes"
            )),
            count => Ok((content.replace(&old, &new), count)),
        }
    }
}

/// Edits a file, and returns the number of replacements. Models send several edits at once, and all take
/// effect.
pub async fn edit(
    client: &SessionClient,
    id: &str,
    path: &str,
    edit: &Edit<'_>,
) -> Result<usize, ApiError> {
    let edited = move |session: Session| async move {
        let (content, count) = edit.apply(&read(client, &session, path).await?)?;
        Ok((content.into(), count))
    };
    client
        .sessions
        .edit_file(&client.user, id, path, edited)
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_cover_a_file() {
        let text = "a line\n".repeat(2_000);
        let page =
            |offset, limit| lines(&text, NonZeroUsize::new(offset), NonZeroUsize::new(limit));
        assert_eq!(
            page(5, 1).unwrap(),
            "a line\n[2000 lines; go on with offset 6]"
        );
        assert!(page(1, 0).unwrap().ends_with("go on with offset 1143]"));
        assert_eq!(page(1143, 0).unwrap(), "a line\n".repeat(858));
        assert!(
            page(0, 0)
                .unwrap()
                .ends_with("choose some with offset and limit]")
        );
        assert_eq!(
            page(2001, 0).unwrap_err().detail(),
            "offset: the file has 2000 lines"
        );
        assert_eq!(lines("", NonZeroUsize::new(1), None).unwrap(), "");
    }

    #[test]
    fn edits_are_unambiguous() {
        for (content, old, new, all, expected) in [
            ("a b a", "b", "c", false, Ok("a c a")),
            ("a b a", "a", "", true, Ok(" b ")),
            ("a\r\nb\r\n", "a\nb", "c\nd", false, Ok("c\r\nd\r\n")),
            ("a b a", "a", "c", false, Err("occurs 2 times")),
            ("a", "b", "c", true, Err("does not occur")),
            ("a", "", "c", true, Err("is empty")),
        ] {
            match (Edit { old, new, all }.apply(content), expected) {
                (Ok((edited, _)), Ok(expected)) => assert_eq!(edited, expected),
                (Err(error), Err(why)) => assert!(error.detail().contains(why), "{error:?}"),
                (found, _) => panic!("{old:?} in {content:?}: {found:?}"),
            }
        }
    }
}
