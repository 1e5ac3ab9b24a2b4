//! Reading of a session's files, without waiting for its commands.
//!
//! The container answers, with the permissions of a user. The home directory of a parked session is read
//! from its checkpoint. For other paths it is restored first.

use std::path::{Component, Path, PathBuf};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use quorun_engine::jobs::rules::wait_for_rules;
use quorun_engine::jobs::session_use::is_observing;
use quorun_engine::submission::Invalid;
use quorun_ledger::session::Session;
use quorun_model::RULES_SAFE_DEFAULTS;
use quorun_warden::protocol::Decoder;
use quorun_warden::protocol::channels::Channel;
use quorun_warden::protocol::container::{
    Call, FileAction, FileCall, FileInfo, HOME, Launch, Program, USER,
};
use rustix::io::Errno;

use super::live::may_have_met_parking;
use super::{BUSY_TIMEOUT, Sessions, User};
use crate::archive::{Archive, Entry, damaged};
use crate::error::Error;
use crate::host::requests::HostRequest;
use crate::released::calls::{Output, Stream};

/// Maximum size of a listing, in bytes.
const MAX_LISTING: usize = 32 << 20;

/// Content of a file. It can differ from the size in its description if a program writes to the file.
pub type FileStream = BoxStream<'static, Result<Bytes, Error>>;

/// A path of a session, and who asks for it.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    /// The client.
    pub user: &'a User,
    /// The session.
    pub session: &'a Session,
    /// User within the session, if it is not the session's own.
    pub account: Option<&'a str>,
    /// The path. A relative one is below the home directory.
    pub path: &'a str,
}

impl Sessions {
    /// Describes a path, without following a link.
    ///
    /// # Errors
    /// Returns [`Error::Path`] if the file system refuses, and others if the session cannot be reached.
    pub async fn stat(&self, place: Place<'_>) -> Result<FileInfo, Error> {
        self.inspect(place, FileAction::Stat)
            .await?
            .0
            .pop()
            .ok_or_else(|| damaged("no answer"))
    }

    /// Describes what is in a directory, down to a depth, in the order of a walk.
    ///
    /// # Errors
    /// Like [`stat`](Self::stat).
    pub async fn list_directory(
        &self,
        place: Place<'_>,
        depth: u32,
    ) -> Result<Vec<FileInfo>, Error> {
        Ok(self.inspect(place, FileAction::List(depth)).await?.0)
    }

    /// Opens a regular file.
    ///
    /// # Errors
    /// Like [`stat`](Self::stat).
    pub async fn open_file(&self, place: Place<'_>) -> Result<(FileInfo, FileStream), Error> {
        self.open(place, FileAction::Read).await
    }

    /// Opens the content of a directory as a tar archive. Returns the total size of its files as well.
    ///
    /// # Errors
    /// Like [`stat`](Self::stat). Also returns an error if anything in it cannot be read.
    pub async fn open_directory(&self, place: Place<'_>) -> Result<(u64, FileStream), Error> {
        // The session may be on an older node.
        wait_for_rules(&self.node.consensus, RULES_SAFE_DEFAULTS).await?;
        let (info, content) = self.open(place, FileAction::Pack).await?;
        Ok((info.size, content))
    }

    async fn open(
        &self,
        place: Place<'_>,
        action: FileAction,
    ) -> Result<(FileInfo, FileStream), Error> {
        let (mut found, content) = self.inspect(place, action).await?;
        let in_use = self.keep_in_use(place.session);
        let content = content.inspect(move |_| {
            let _held = &in_use;
        });
        Ok((
            found.pop().ok_or_else(|| damaged("no answer"))?,
            content.boxed(),
        ))
    }

    async fn inspect(
        &self,
        place: Place<'_>,
        action: FileAction,
    ) -> Result<(Vec<FileInfo>, FileStream), Error> {
        match self.inspect_once(place, action.clone()).await {
            Err(error) if may_have_met_parking(&error) => self.inspect_once(place, action).await,
            found => found,
        }
    }

    async fn inspect_once(
        &self,
        place: Place<'_>,
        action: FileAction,
    ) -> Result<(Vec<FileInfo>, FileStream), Error> {
        let settings = &place.session.settings;
        self.check_account(place.user, settings, place.account)?;
        let account = place.account.or(settings.user.as_deref()).unwrap_or(USER);
        let call = FileCall {
            path: place.path.to_owned(),
            action: action.clone(),
        };
        let call = Call::Start(Box::new(Launch::new(Program::File(call), account)));
        // The session may be on an older node.
        let request = if is_observing() && self.node.consensus.rules() >= RULES_SAFE_DEFAULTS {
            HostRequest::Observe(call)
        } else {
            HostRequest::Warden(call)
        };

        let channel = match self.send_request(place.session, &request).await? {
            Some(channel) => channel,
            None => match Box::pin(self.inspect_parked(place, &action)).await? {
                Some(found) => return Ok(found),
                None => self.wake_for(place.user, place.session, &request).await?,
            },
        };

        let mut printed = printed(channel, place.path.to_owned());
        let mut decoder = Decoder::default();
        let mut found = Vec::new();
        let mut size = 0;
        while let Some(bytes) = printed.try_next().await? {
            size += bytes.len();
            if size > MAX_LISTING {
                return Err(Invalid::new(
                    "depth",
                    "the directory has too many files for one list; ask for less depth",
                )
                .into());
            }
            decoder.extend(&bytes);
            while let Some(info) = decoder.frame().map_err(damaged)? {
                found.push(info);
                if matches!(action, FileAction::Read | FileAction::Pack) {
                    return Ok((
                        found,
                        stream::iter([Ok(Bytes::copy_from_slice(decoder.rest()))])
                            .chain(printed)
                            .boxed(),
                    ));
                }
            }
        }
        Ok((found, stream::empty().boxed()))
    }

    /// Answers from the checkpoint, unless the answer depends on the image, on links or on permissions.
    async fn inspect_parked(
        &self,
        place: Place<'_>,
        action: &FileAction,
    ) -> Result<Option<(Vec<FileInfo>, FileStream)>, Error> {
        let path = PathBuf::from_iter(Path::new(HOME).join(place.path).components());
        let is_plain = |name: &&Path| {
            name.components()
                .all(|part| matches!(part, Component::Normal(_)))
        };
        let name = path
            .strip_prefix(HOME)
            .or_else(|_| path.strip_prefix("/box"))
            .ok()
            .filter(is_plain);
        let is_usual = place.session.settings.image.is_none()
            && place.account.is_none_or(|account| account == USER);
        let (Some(name), true) = (name, is_usual) else {
            return Ok(None);
        };

        let (archive, mut entries) = self.home_files(place.session).await?;
        entries.insert(0, Entry::home());
        let depth = |entry: &Entry| {
            Path::new(&entry.path)
                .strip_prefix(name)
                .ok()
                .map(|rest| rest.iter().count() as u32)
        };
        let most = match action {
            FileAction::List(most) => *most,
            FileAction::Pack => u32::MAX,
            _ => 0,
        };
        entries.retain(|entry| {
            name.starts_with(&entry.path) || depth(entry).is_some_and(|depth| depth <= most)
        });

        let is_open = |entry: &Entry| {
            entry.name.is_empty()
                || !entry.is_link()
                    && entry.mode & 0o400 != 0
                    && matches!(entry.inode.owner, (1000, 1000) | (u32::MAX, _))
                    && entry.inode.attributes.is_empty()
        };
        if !entries.iter().all(is_open) {
            return Ok(None);
        }

        entries.retain(|entry| depth(entry).is_some());
        entries.sort_by(Entry::walk_order);
        let refused = |errno: Errno| {
            Err(Error::of_path(
                place.path,
                errno.raw_os_error(),
                format!("{}: {errno}", place.path),
            ))
        };
        match (action, entries.split_first()) {
            (_, None) => refused(Errno::NOENT),
            (FileAction::Read, Some((entry, _))) if !entry.is_file() => refused(Errno::ISDIR),
            (FileAction::List(_) | FileAction::Pack, Some((entry, _))) if !entry.is_directory() => {
                refused(Errno::NOTDIR)
            }
            (FileAction::List(_), Some((_, within))) => Ok(Some((
                within.iter().map(described).collect(),
                stream::empty().boxed(),
            ))),
            (FileAction::Pack, Some((top, within))) => Ok(Some(packed(archive, top, within))),
            (_, Some((entry, _))) => Ok(Some((
                vec![described(entry)],
                archive.stream(entry.clone()).boxed(),
            ))),
        }
    }
}

/// Returns what the warden would print for [`FileAction::Pack`].
fn packed(archive: Archive, top: &Entry, within: &[Entry]) -> (Vec<FileInfo>, FileStream) {
    let files = within.iter().filter(|entry| entry.is_file());
    let info = FileInfo {
        size: files.map(|file| file.size).fold(0, u64::saturating_add),
        ..FileInfo::default()
    };

    let mut entries = within.to_vec();
    if !top.name.is_empty() {
        for entry in &mut entries {
            entry.name = entry
                .name
                .get(top.name.len() + 1..)
                .unwrap_or_default()
                .to_vec();
        }
    }
    (vec![info], archive.tar(entries).map_err(damaged).boxed())
}

fn described(entry: &Entry) -> FileInfo {
    FileInfo {
        path: format!("{HOME}/{}", entry.path)
            .trim_end_matches('/')
            .to_owned(),
        mode: entry.mode,
        size: entry.size,
        modified_ms: entry.mtime / 1_000_000,
        owner: USER.to_owned(),
        group: USER.to_owned(),
        target: entry
            .is_link()
            .then(|| String::from_utf8_lossy(&entry.inode.target).into_owned()),
        attributes: Vec::new(),
    }
}

/// Returns the stdout of a call about a path, and its failure as an error.
fn printed(channel: Channel, path: String) -> FileStream {
    let pieces = stream::try_unfold((channel, path), async |(mut channel, path)| {
        let mut reason = Vec::new();
        loop {
            let event = tokio::time::timeout(BUSY_TIMEOUT, channel.receiver.receive()).await;
            match event.map_err(std::io::Error::from)?? {
                Output::Started(Err(refusal)) => return Err(Invalid::new("user", refusal).into()),
                Output::Data(Stream::Stdout, bytes) => {
                    return Ok(Some((bytes.into(), (channel, path))));
                }
                Output::Data(_, bytes) if reason.len() < 8 << 10 => reason.extend(bytes),
                Output::Ended(exit) => {
                    return match exit.code {
                        Some(0) => Ok(None),
                        Some(errno) => Err(Error::of_path(
                            &path,
                            errno,
                            String::from_utf8_lossy(&reason).into_owned(),
                        )),
                        None => Err(Error::Container(
                            "the process that read the file was killed".to_owned(),
                        )),
                    };
                }
                _ => {}
            }
        }
    });
    pieces.boxed()
}
