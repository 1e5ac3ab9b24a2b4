//! The disk of a sandbox, with the rights that E2B gives to calls about files.
//!
//! Those are the rights of root, and the user of a call only owns what it creates. Here a call runs as
//! its user first. Root repeats one that lacks a permission, if the session may be root.

use std::io::ErrorKind;
use std::path::Path;

use http::StatusCode;
use quorun_http::v1::sessions::SessionClient;
use quorun_ledger::session::Session;
use quorun_model::action::{Action, Command, FileAction, FileCall};
use quorun_sessions::{Error, FileInfo, FileStream, Place, RunPlan, USER};

use super::Failure;
use super::account::Account;
use crate::home::absolute;

const ROOT: &str = "root";
/// Maximum number of symbolic links that are followed in a row.
const MAX_LINKS: usize = 8;

pub struct Disk<'a> {
    client: &'a SessionClient,
    session: &'a Session,
    account: Option<String>,
}

impl<'a> Disk<'a> {
    pub fn new(client: &'a SessionClient, session: &'a Session, account: Account) -> Self {
        Self {
            client,
            session,
            account: account.name(),
        }
    }

    fn place<'b>(&'b self, account: Option<&'b str>, path: &'b str) -> Place<'b> {
        Place {
            user: &self.client.user,
            session: self.session,
            account,
            path,
        }
    }

    fn needs_root(&self, error: &Error) -> bool {
        kind(error) == Some(ErrorKind::PermissionDenied)
            && self.session.settings.root
            && self.client.sessions.may_be_root(&self.client.user)
    }

    async fn read<'b, T, F: Future<Output = Result<T, Error>>>(
        &'b self,
        path: &'b str,
        read: impl Fn(Place<'b>) -> F,
    ) -> Result<T, Failure> {
        match Box::pin(read(self.place(self.account.as_deref(), path))).await {
            Err(error) if self.needs_root(&error) => {}
            result => return result.map_err(refused),
        }
        Box::pin(read(self.place(Some(ROOT), path)))
            .await
            .map_err(refused)
    }

    pub async fn open(&self, path: &str) -> Result<FileStream, Failure> {
        Ok(self
            .read(path, |place| self.client.sessions.open_file(place))
            .await?
            .1)
    }

    pub async fn list(&self, path: &str, depth: u32) -> Result<Vec<FileInfo>, Failure> {
        self.read(path, |place| {
            self.client.sessions.list_directory(place, depth)
        })
        .await
    }

    async fn stat(&self, path: &str) -> Result<FileInfo, Failure> {
        self.read(path, |place| self.client.sessions.stat(place))
            .await
    }

    /// Describes a path. A link has the type and the permissions of its target, if that exists.
    pub async fn describe(&self, path: &str) -> Result<FileInfo, Failure> {
        let mut file = self.stat(path).await?;
        let mut next = target(&file);
        for _ in 0..MAX_LINKS {
            let Some(path) = next else { break };
            let Ok(found) = self.stat(&path).await else {
                break;
            };
            next = target(&found);
            (file.mode, file.target) = (found.mode, Some(path));
        }
        Ok(file)
    }

    /// Makes calls that change files, in one run.
    pub async fn change(&self, calls: Vec<FileCall>) -> Result<(), Failure> {
        let SessionClient { sessions, user, .. } = self.client;
        let id = self.session.id.to_string();
        let is_plain_write = |call: &FileCall| matches!(&call.action, FileAction::Write { attributes: Some(new), .. } if new.is_empty());
        let only_writes = calls.iter().all(is_plain_write);
        let mut plan = RunPlan::of_calls(calls, self.account.clone());
        match sessions.apply(user, &id, plan.clone()).await {
            Err(error) if self.needs_root(&error) => {}
            // Without root, the owner can still write a read-only file, but not change its metadata.
            Err(error) if kind(&error) == Some(ErrorKind::PermissionDenied) && only_writes => {
                for call in &mut plan.run.calls {
                    call.action = FileAction::Replace;
                }
                return sessions
                    .apply(user, &id, plan)
                    .await
                    .map(drop)
                    .map_err(refused);
            }
            result => return result.map(drop).map_err(refused),
        }
        let mut created = Vec::new();
        for call in &plan.run.calls {
            created.extend(self.created_by(call).await?);
        }
        let owner = plan
            .run
            .user
            .replace(ROOT.to_owned())
            .or_else(|| self.session.settings.user.clone());
        if !created.is_empty() {
            let owner = owner.as_deref().unwrap_or(USER);
            // The colon stands for the group of a user that has a name.
            let colon = if owner.contains(':') || owner.parse::<u32>().is_ok() {
                ""
            } else {
                ":"
            };
            let chown = ["chown", "-h", "--", &format!("{owner}{colon}")].map(str::to_owned);
            let words = Vec::from_iter(chown.into_iter().chain(created));
            plan.run.action = Action::Command(Command::argv(&words));
        }
        sessions
            .apply(user, &id, plan)
            .await
            .map(drop)
            .map_err(refused)
    }

    /// Returns the paths that a call will create.
    async fn created_by(&self, call: &FileCall) -> Result<Vec<String>, Failure> {
        let mut next = match &call.action {
            FileAction::Remove => None,
            FileAction::Move(to) => Path::new(to).parent(),
            _ => Some(Path::new(&call.path)),
        };
        let mut created = Vec::new();
        while let Some(path) = next {
            let name = path.display().to_string();
            match Box::pin(self.client.sessions.stat(self.place(Some(ROOT), &name))).await {
                Ok(_) => break,
                Err(error) if kind(&error) == Some(ErrorKind::NotFound) => next = path.parent(),
                Err(error) => return Err(refused(error)),
            }
            created.push(name);
        }
        Ok(created)
    }
}

/// Returns the absolute path that a symbolic link names.
pub fn target(link: &FileInfo) -> Option<String> {
    let target = Path::new(&link.path).with_file_name(link.target.as_ref()?);
    Some(absolute(&target.to_string_lossy()))
}

const fn kind(error: &Error) -> Option<ErrorKind> {
    match error {
        Error::Path { kind, .. } => Some(*kind),
        _ => None,
    }
}

fn refused(error: Error) -> Failure {
    let status = match kind(&error) {
        None => return error.into(),
        Some(ErrorKind::NotFound) => StatusCode::NOT_FOUND,
        Some(ErrorKind::AlreadyExists) => StatusCode::CONFLICT,
        Some(ErrorKind::PermissionDenied) => StatusCode::FORBIDDEN,
        Some(ErrorKind::StorageFull) => StatusCode::INSUFFICIENT_STORAGE,
        Some(_) => StatusCode::BAD_REQUEST,
    };
    Failure::new(status, error.to_string())
}
