//! Additions to any image, which make it a machine. They count as part of the image.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::Path;

use quorun_warden::protocol::machine::{HOME, STATE, TMP_PLACEHOLDER, USER};

use super::accounts::{Account, Accounts};

/// Folders that are written here. The file system no longer shows the first change in them.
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

/// Link through which `sudo` leads to the warden. It is not part of the disk either.
const SUDO: &str = "/dev/.quorun-sudo";

/// Creates the folders of a machine without a container.
pub(super) fn folder(root: &Path) -> io::Result<()> {
    [HOME, STATE, "/tmp"]
        .iter()
        .try_for_each(|folder| fs::create_dir_all(root.join(&folder[1..])))
}

/// Adds the user, its folders, the name of loopback, and `sudo`.
pub(super) fn container() -> io::Result<()> {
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
    for (folder, mode) in [("/tmp", 0o1777), (STATE, 0o777)] {
        if fs::symlink_metadata(folder).is_err() {
            fs::create_dir_all(folder)?;
            fs::set_permissions(folder, Permissions::from_mode(mode))?;
        }
    }
    // In gVisor, `/dev` can refuse links.
    let sudo = symlink(WARDEN, SUDO).map_or(WARDEN, |()| SUDO);
    let _ =
        fs::create_dir_all("/usr/local/bin").and_then(|()| symlink(sudo, "/usr/local/bin/sudo"));
    // The profile of a login shell replaces the search path of the image and of the session.
    let _ = fs::write(
        "/etc/profile.d/00-quorun.sh",
        "PATH=${QUORUN_PATH:-$PATH}\n",
    );
    Ok(())
}

/// Lets a search for `sudo` find that of the image, or none.
pub(super) fn remove_sudo() -> io::Result<()> {
    super::file_calls::remove(Path::new(SUDO))
}

/// Adds `user` and its folders, as far as they are missing. Returns the paths that it has changed.
pub(super) fn add_user() -> io::Result<Vec<&'static str>> {
    let known = [Accounts::users(), Accounts::groups()];
    let is_free = |id: &u32| known.iter().all(|all| all.find(&id.to_string()).is_none());
    let mut added = add_account(USER, (1000..u32::MAX).find(is_free).unwrap_or(1000), HOME)?;
    let user = Account::find(USER)
        .ok_or_else(|| io::Error::other("/etc/passwd of the image is malformed"))?;
    for folder in [HOME, "/workspace"] {
        if fs::symlink_metadata(folder).is_err() {
            fs::create_dir_all(folder)?;
            chown(folder, Some(user.uid), Some(user.gid))?;
            added.push(folder);
        }
    }
    added.extend(symlink(HOME, "/box").is_ok().then_some("/box"));
    Ok(added)
}

/// Undoes [`add_user`] in an unused machine.
pub(super) fn remove_user() -> io::Result<()> {
    let added =
        fs::read_to_string(ADDED).map_err(|error| io::Error::other(format!("{ADDED}: {error}")))?;
    for path in added.lines() {
        if path.starts_with("/etc/") {
            let text = fs::read(path)?;
            let last_line = text
                .trim_ascii_end()
                .iter()
                .rposition(|byte| *byte == b'\n');
            fs::write(path, &text[..last_line.map_or(0, |end| end + 1)])?;
        } else {
            super::file_calls::remove(Path::new(path))?;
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
        .map(|(path, line)| append(path, line).map(|()| *path));
    appended.collect()
}

fn append(path: &str, line: &str) -> io::Result<()> {
    let is_open = fs::read(path).is_ok_and(|text| text.last().is_some_and(|last| *last != b'\n'));
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    writeln!(file, "{}{line}", if is_open { "\n" } else { "" })
}
