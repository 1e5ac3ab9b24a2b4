//! Calls about files. They run in a process of the caller's user, and so need no tool of the image.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, BufRead, BufWriter, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use quorun_warden::protocol::container::{FileAction, FileCall, FileInfo, HOME};
use quorun_warden::protocol::encode;
use rustix::io::Errno;

use super::accounts::Accounts;
use super::{attributes, trees};

/// Returns where a path of the session is. Only in a container is `root` that of the file system.
pub(super) fn resolve(root: &Path, path: &str) -> PathBuf {
    let path = Path::new(HOME).join(path);
    root.join(
        path.strip_prefix(root)
            .or_else(|_| path.strip_prefix("/"))
            .unwrap_or(&path),
    )
    .components()
    .collect()
}

/// Carries out a call, and returns the exit code.
pub(super) fn main(root: &Path, call: &FileCall) -> u8 {
    let mut path = call.path.clone();
    let mut input = io::stdin().lock();
    let done = match &call.action {
        FileAction::Each(action) => act_on_each(root, &mut path, action, &mut input),
        FileAction::Unpack => trees::unpack(root, &mut path, &mut input),
        FileAction::Pack => trees::pack(root, &mut path),
        action => act(root, &resolve(root, &path), action, &mut input),
    };
    let Err(error) = done else { return 0 };
    eprint!("{path}: {error}");
    error.raw_os_error().unwrap_or(libc::EINVAL) as u8
}

/// Writes the files in `input`. Leaves the last one's path in `path`.
fn act_on_each(
    root: &Path,
    path: &mut String,
    action: &FileAction,
    input: &mut dyn BufRead,
) -> io::Result<()> {
    let read_size = |input: &mut dyn BufRead| {
        let mut size = [0; 4];
        input.read_exact(&mut size)?;
        io::Result::Ok(u64::from(u32::from_be_bytes(size)))
    };
    while !input.fill_buf()?.is_empty() {
        let size = read_size(input)?;
        path.clear();
        (&mut *input).take(size).read_to_string(path)?;
        let size = read_size(input)?;
        let mut content = (&mut *input).take(size);
        act(root, &resolve(root, path), action, &mut content)?;
        if content.limit() > 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

/// Carries out an action on one path.
pub(super) fn act(
    root: &Path,
    path: &Path,
    action: &FileAction,
    input: &mut impl Read,
) -> io::Result<()> {
    let make_parents = |path: &Path| match path.parent().map_or(Ok(()), fs::create_dir_all) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(Errno::NOTDIR.into()),
        made => made,
    };
    match action {
        FileAction::Stat => print(root, |printer| {
            printer.describe(path, &fs::symlink_metadata(path)?)
        })?,
        FileAction::List(depth) => print(root, |printer| printer.list(path, *depth))?,
        FileAction::Read => print(root, |printer| {
            let mut file = regular(OpenOptions::new().read(true), path)?;
            printer.describe(path, &file.metadata()?)?;
            io::copy(&mut file, &mut printer.out).map(drop)
        })?,
        FileAction::Write { mode, attributes } => {
            make_parents(path)?;
            let mut file = overwrite(path)?;
            io::copy(input, &mut file)?;
            if let Some(new) = attributes {
                let new: Vec<_> = new
                    .iter()
                    .map(|(name, value)| {
                        (
                            format!("{}{name}", attributes::USER).into(),
                            value.clone().into(),
                        )
                    })
                    .collect();
                attributes::replace(file.as_fd(), attributes::USER, &new)?;
            }
            mode.map(|mode| file.set_permissions(Permissions::from_mode(mode)))
                .transpose()?;
        }
        FileAction::Replace => {
            let closed = fs::metadata(path)
                .ok()
                .filter(|file| file.is_file() && file.mode() & 0o200 == 0);
            let mode = closed.map(|file| file.mode());
            mode.map(|mode| fs::set_permissions(path, Permissions::from_mode(mode | 0o200)))
                .transpose()?;
            act(
                root,
                path,
                &FileAction::Write {
                    mode,
                    attributes: None,
                },
                input,
            )?;
        }
        FileAction::MakeDirectory => make_parents(path).and_then(|()| fs::create_dir(path))?,
        FileAction::Link(target) => {
            make_parents(path)?;
            // If something stays in the way, creating the link says so.
            let _ = fs::remove_file(path);
            symlink(target, path)?;
        }
        FileAction::Move(to) => {
            fs::symlink_metadata(path)?;
            make_parents(&resolve(root, to))?;
            rename(path, &resolve(root, to))?;
        }
        FileAction::Remove => remove(path)?,
        FileAction::Each(_) | FileAction::Unpack | FileAction::Pack => {
            return Err(Errno::INVAL.into());
        }
    }
    Ok(())
}

/// Returns a buffered stdout that does not look for line ends.
pub(super) fn stdout() -> io::Result<BufWriter<File>> {
    let file = io::stdout().as_fd().try_clone_to_owned()?.into();
    Ok(BufWriter::with_capacity(64 << 10, file))
}

fn print(root: &Path, work: impl FnOnce(&mut Printer<'_>) -> io::Result<()>) -> io::Result<()> {
    let mut printer = Printer {
        root,
        users: Accounts::users(),
        groups: Accounts::groups(),
        out: stdout()?,
    };
    work(&mut printer)?;
    printer.out.flush()
}

/// Opens a regular file. Opening a named pipe would wait for its other end.
pub(super) fn regular(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    let file = options
        .custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY)
        .open(path)?;
    match file.metadata()? {
        found if found.is_file() => {
            // Otherwise gVisor's `splice` would not wait for the pipe on the other side either.
            rustix::fs::fcntl_setfl(&file, rustix::fs::OFlags::empty())?;
            Ok(file)
        }
        found if found.is_dir() => Err(Errno::ISDIR.into()),
        _ => Err(io::Error::other("it is not a regular file")),
    }
}

/// Empties or creates a regular file. With `fs.protected_regular`, not even root may open another user's
/// file in `/tmp` with `O_CREAT`.
fn overwrite(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    match regular(options.write(true).truncate(true), path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            regular(options.create(true), path)
        }
        opened => opened,
    }
}

/// Renames a path. Overlayfs refuses that for a directory of the image, but not for the files in it.
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error)
            if error.kind() == io::ErrorKind::CrossesDevices
                && fs::symlink_metadata(from)?.is_dir() =>
        {
            fs::create_dir(to)?;
            for entry in fs::read_dir(from)? {
                let name = entry?.file_name();
                rename(&from.join(&name), &to.join(&name))?;
            }
            let directory = fs::metadata(from)?;
            // Only root can give it away.
            let _ = std::os::unix::fs::chown(to, Some(directory.uid()), Some(directory.gid()));
            fs::set_permissions(to, directory.permissions())?;
            fs::remove_dir(from)
        }
        renamed => renamed,
    }
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            ) =>
        {
            Ok(())
        }
        Ok(directory) if directory.is_dir() => {
            // Its owner can remove a directory that is closed.
            let _ = fs::set_permissions(path, Permissions::from_mode(directory.mode() | 0o700));
            fs::read_dir(path)?.try_for_each(|entry| remove(&entry?.path()))?;
            fs::remove_dir(path)
        }
        _ => fs::remove_file(path),
    }
}

struct Printer<'a> {
    root: &'a Path,
    users: Accounts,
    groups: Accounts,
    out: BufWriter<File>,
}

impl Printer<'_> {
    fn describe(&mut self, path: &Path, found: &Metadata) -> io::Result<()> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let file = found
            .is_file()
            .then(|| regular(OpenOptions::new().read(true), path).ok())
            .flatten();
        let attributes = file.iter().flat_map(|file| attributes::read(file.as_fd()));
        let info = FileInfo {
            path: Path::new("/")
                .join(path.strip_prefix(self.root).unwrap_or(path))
                .display()
                .to_string(),
            mode: found.mode(),
            size: found.size(),
            modified_ms: u64::try_from(
                found
                    .mtime()
                    .saturating_mul(1000)
                    .saturating_add(found.mtime_nsec() / 1_000_000),
            )
            .unwrap_or(0),
            owner: self.users.name(found.uid()),
            group: self.groups.name(found.gid()),
            target: found.is_symlink().then(|| {
                fs::read_link(path)
                    .unwrap_or_default()
                    .display()
                    .to_string()
            }),
            attributes: attributes
                .filter_map(|(name, value)| {
                    Some((
                        text(name.strip_prefix(attributes::USER.as_bytes())?),
                        text(&value),
                    ))
                })
                .collect(),
        };
        let mut frame = Vec::new();
        encode(&info, &mut frame).map_err(io::Error::other)?;
        self.out.write_all(&frame)
    }

    fn list(&mut self, directory: &Path, depth: u32) -> io::Result<()> {
        let mut paths = fs::read_dir(directory)?
            .map(|entry| Ok(entry?.path()))
            .collect::<io::Result<Vec<_>>>()?;
        paths.sort();
        for path in paths {
            let found = match fs::symlink_metadata(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                found => found?,
            };
            self.describe(&path, &found)?;
            // The mode of a directory that the user cannot read shows why nothing is listed in it.
            if found.is_dir() && depth > 1 && fs::read_dir(&path).is_ok() {
                self.list(&path, depth - 1)?;
            }
        }
        Ok(())
    }
}
