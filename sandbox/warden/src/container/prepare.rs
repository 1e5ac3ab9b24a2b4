//! Additions to any image, which make it a session's container.
//!
//! Stored checkpoints and layers are changes to the image with all additions, so each container begins
//! with them. A *plain* state lacks the account `user` and its directories. Its checkpoints record that like
//! any other change, and a request that names one of them gets it [then](provide_for).

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::Path;

use quorun_warden::protocol::build::TOOL;
use quorun_warden::protocol::container::{
    FileAction, HOME, Launch, Program, STATE, TMP_PLACEHOLDER, USER,
};

use super::accounts::{Account, Accounts};
use super::file_calls;

/// Directories that are written here. The file system no longer shows the first change in them.
pub(super) const WRITTEN: [&str; 8] = [
    HOME,
    STATE,
    "/etc",
    "/etc/profile.d",
    "/tmp",
    "/usr/local/bin",
    "/workspace",
    "/box",
];

/// List of the paths that were changed for `user`. It is not part of the disk.
const ADDED: &str = "/dev/.quorun-added";

/// The warden's program in a container.
pub(super) const WARDEN: &str = "/.quorun/quorun-warden";

/// Link by which programs find `sudo`.
const SUDO_LINK: &str = "/usr/local/bin/sudo";
/// Its target, which stored checkpoints can have. It is a further link, and not part of the disk.
const SUDO_TARGET: &str = "/dev/.quorun-sudo";
/// End of these links. Unlike the warden's program, it can be changed like any file of the image.
const SUDO_SCRIPT: &str = "/.quorun-sudo";
/// Option with which that script starts the warden's program.
pub(super) const SUDO_OPTION: &str = "--sudo";
/// Link that gives that program its name in lists of processes, and the link's directory.
pub(super) const SUDO_PROGRAM: &str = "/dev/.quorun/sudo";
const SUDO_DIRECTORY: &str = "/dev/.quorun";

/// Creates the directories of a session that runs outside a container engine.
pub(super) fn directory(root: &Path) -> io::Result<()> {
    [HOME, STATE, "/tmp"]
        .iter()
        .try_for_each(|directory| fs::create_dir_all(root.join(&directory[1..])))
}

/// Adds the user, its directories, the name of loopback, and `sudo`. Returns the result of [`add_user`].
pub(super) fn container() -> io::Result<Vec<&'static str>> {
    crate::gvisor::remove_devices();
    std::env::set_current_dir("/")?;
    if fs::remove_dir(TMP_PLACEHOLDER).is_ok() {
        fs::set_permissions("/tmp", Permissions::from_mode(0o1777))?;
    }
    add_account("root", 0, "/root")?;
    append("/etc/hosts", "127.0.0.1 localhost sandbox")?;
    append("/etc/hosts", "::1 localhost ip6-localhost ip6-loopback")?;
    // Most resolvers ask there anyway, so it does little harm if the file is a dangling link.
    let _ = append("/etc/resolv.conf", "nameserver 127.0.0.1");
    // An image for jobs can give every number a name, so that `adduser` finds none free.
    if let Ok(sources) = fs::read_to_string("/etc/nsswitch.conf")
        && sources.contains("files unknown")
    {
        fs::write(
            "/etc/nsswitch.conf",
            sources.replace("files unknown", "files"),
        )?;
    }
    // An image for jobs has the link the other way round.
    if Path::new(HOME).is_symlink() {
        fs::remove_file(HOME)?;
    }
    // An image keeps its own files in it.
    let _ = fs::remove_dir("/box");
    let added = add_user()?;
    // Only the build of a Dockerfile needs it, and says so if it is missing.
    let _ = fs::write(ADDED, added.join("\n"));
    for (directory, mode) in [("/tmp", 0o1777), (STATE, 0o777)] {
        if fs::symlink_metadata(directory).is_err() {
            fs::create_dir_all(directory)?;
            fs::set_permissions(directory, Permissions::from_mode(mode))?;
        }
    }
    // In gVisor, `/dev` can refuse links.
    let sudo = add_sudo_script().map_or(WARDEN, |()| SUDO_TARGET);
    let _ = fs::create_dir_all("/usr/local/bin").and_then(|()| symlink(sudo, SUDO_LINK));
    // The profile of a login shell replaces the search path of the image and of the session.
    let _ = fs::write(
        "/etc/profile.d/00-quorun.sh",
        "PATH=${QUORUN_PATH:-$PATH}\n",
    );
    Ok(added)
}

fn sudo_script() -> String {
    format!("#!{WARDEN} {SUDO_OPTION}\n")
}

fn add_sudo_script() -> io::Result<()> {
    fs::create_dir(SUDO_DIRECTORY)?;
    symlink(WARDEN, SUDO_PROGRAM)?;
    fs::write(SUDO_SCRIPT, sudo_script())?;
    fs::set_permissions(SUDO_SCRIPT, Permissions::from_mode(0o755))?;
    symlink(SUDO_SCRIPT, SUDO_TARGET)
}

/// Lets a search for `sudo` find that of the image, or none.
pub(super) fn remove_sudo() -> io::Result<()> {
    if let Ok(found) = fs::symlink_metadata(SUDO_SCRIPT) {
        let script = sudo_script().into_bytes();
        // A program has written its own `sudo` through the links.
        if !found.is_file()
            || found.len() != script.len() as u64
            || fs::read(SUDO_SCRIPT)? != script
        {
            return Ok(());
        }
        fs::remove_file(SUDO_SCRIPT)?;
    }

    let own_targets = [SUDO_TARGET, WARDEN].map(Path::new);
    if fs::read_link(SUDO_LINK).is_ok_and(|target| own_targets.contains(&&*target)) {
        fs::remove_file(SUDO_LINK)?;
    }
    file_calls::remove(Path::new(SUDO_TARGET))?;
    file_calls::remove(Path::new(SUDO_DIRECTORY))
}

/// Adds the account or the directory that a process asks for, if its session is plain.
pub(super) fn provide_for(launch: &Launch) -> io::Result<()> {
    let path = match &launch.program {
        // The steps of a Dockerfile have only what it creates.
        Program::Argv(argv) if argv == &[TOOL] => return Ok(()),
        Program::File(call) if matches!(call.action, FileAction::Each(_)) => "/",
        Program::File(call) => &call.path,
        _ => &launch.cwd,
    };
    let lacks_user = || Accounts::users().find(USER).is_none();
    let names_user = match Account::find(&launch.user) {
        Some(account) => account.name.parse().is_ok_and(|id: u32| id == free_id()),
        None => launch.user.split(':').any(|name| name == USER),
    };
    if names_user {
        // Processes start side by side.
        let turn = File::open("/etc")?;
        turn.lock()?;
        if lacks_user() {
            // An earlier request of another user can have needed it.
            if Path::new(HOME).is_dir() && !Accounts::users().has_home(HOME) {
                let id = free_id();
                lchown(HOME, Some(id), Some(id))?;
            }
            add_user()?;
        }
    }

    let path = Path::new(HOME).join(path);
    let directory =
        if path.starts_with(HOME) || path.starts_with("/box") && !Path::new("/box").exists() {
            HOME
        } else if path == Path::new("/workspace") && !matches!(launch.program, Program::File(_)) {
            "/workspace"
        } else {
            return Ok(());
        };
    let is_reading = matches!(&launch.program, Program::File(call)
        if matches!(call.action, FileAction::Stat | FileAction::List(_) | FileAction::Read | FileAction::Pack));
    if is_reading && ![HOME, "/box"].map(Path::new).contains(&&*path) && !Path::new(HOME).exists() {
        return Ok(());
    }
    // In any other session, a program has removed it.
    if !path.exists()
        && (launch.state_owner.is_some() || lacks_user())
        && let Some(owner) = Account::find(&launch.user)
    {
        add_directory(directory, (owner.uid, owner.gid))?;
        if path.starts_with("/box") {
            add_box();
        }
    }
    Ok(())
}

/// Returns the first number that neither a user nor a group has.
fn free_id() -> u32 {
    let known = [Accounts::users(), Accounts::groups()];
    let is_free = |id: &u32| known.iter().all(|all| all.find(&id.to_string()).is_none());
    (1000..u32::MAX).find(is_free).unwrap_or(1000)
}

/// Creates a directory. Returns `false` if its path is taken.
fn add_directory(path: &str, (uid, gid): (u32, u32)) -> io::Result<bool> {
    if fs::symlink_metadata(path).is_ok() {
        return Ok(false);
    }
    fs::create_dir_all(path)?;
    lchown(path, Some(uid), Some(gid))?;
    Ok(true)
}

/// Gives the home directory the name that jobs know. Returns `false` if that is taken.
fn add_box() -> bool {
    symlink(HOME, "/box").is_ok()
}

/// Adds `user` and its directories, as far as they are missing. Returns the paths that it has changed.
pub(super) fn add_user() -> io::Result<Vec<&'static str>> {
    let id = free_id();
    let owner = Account::find(USER).map_or((id, id), |user| (user.uid, user.gid));
    let mut added = Vec::new();
    for directory in [HOME, "/workspace"] {
        if add_directory(directory, owner)? {
            added.push(directory);
        }
    }
    if add_box() {
        added.push("/box");
    }

    // This comes last, because a process that finds the account waits for nothing.
    added.extend(add_account(USER, id, HOME)?);
    Account::find(USER).ok_or_else(|| io::Error::other("/etc/passwd of the image is malformed"))?;
    Ok(added)
}

/// Returns the result of [`container`] to another process, with one path in each line.
pub(super) fn read_added() -> io::Result<String> {
    fs::read_to_string(ADDED).map_err(|error| io::Error::other(format!("{ADDED}: {error}")))
}

/// Undoes [`add_user`] in an unused container.
pub(super) fn remove_user<'a>(added: impl IntoIterator<Item = &'a str>) -> io::Result<()> {
    for path in added {
        if path.starts_with("/etc/") {
            let text = fs::read(path)?;
            let last_line = text
                .trim_ascii_end()
                .iter()
                .rposition(|byte| *byte == b'\n');
            fs::write(path, &text[..last_line.map_or(0, |end| end + 1)])?;
        } else {
            file_calls::remove(Path::new(path))?;
        }
    }
    Ok(())
}

/// Adds a user with a group of its name, unless the image has it. Returns the files that have got a line.
fn add_account(name: &str, id: u32, home: &str) -> io::Result<Vec<&'static str>> {
    if Accounts::users().find(name).is_some() {
        return Ok(Vec::new());
    }
    let shell = if Path::new("/bin/bash").exists() {
        "/bin/bash"
    } else {
        "/bin/sh"
    };
    let mut lines = vec![("/etc/passwd", format!("{name}:x:{id}:{id}::{home}:{shell}"))];
    if Accounts::groups().find(name).is_none() {
        lines.push(("/etc/group", format!("{name}:x:{id}:")));
    }
    // `su` refuses a user without such a line.
    if Path::new("/etc/shadow").exists() {
        lines.push(("/etc/shadow", format!("{name}:*:::::::")));
    }
    let appended = lines
        .iter()
        .rev()
        .map(|(path, line)| append(path, line).map(|()| *path));
    appended.collect()
}

fn append(path: &str, line: &str) -> io::Result<()> {
    let is_open = fs::read(path).is_ok_and(|text| text.last().is_some_and(|last| *last != b'\n'));
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    writeln!(file, "{}{line}", if is_open { "\n" } else { "" })
}
