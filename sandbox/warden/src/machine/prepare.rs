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

/// Creates the folders of a machine without a container.
pub(super) fn folder(root: &Path) -> io::Result<()> {
    [HOME, STATE, "/tmp"]
        .iter()
        .try_for_each(|folder| fs::create_dir_all(root.join(&folder[1..])))
}

/// Adds the user, its folders, the name of loopback, and `sudo`.
pub(super) fn container(warden: &Path) -> io::Result<()> {
    crate::gvisor::remove_devices();
    std::env::set_current_dir("/")?;
    if fs::remove_dir(TMP_PLACEHOLDER).is_ok() {
        fs::set_permissions("/tmp", Permissions::from_mode(0o1777))?;
    }
    let (users, groups) = (Accounts::users(), Accounts::groups());
    let shell = if Path::new("/bin/bash").exists() {
        "/bin/bash"
    } else {
        "/bin/sh"
    };
    let is_free = |id: &u32| {
        [&users, &groups]
            .iter()
            .all(|known| known.find(&id.to_string()).is_none())
    };
    for (name, id, home) in [
        ("root", 0, "/root"),
        (USER, (1000..u32::MAX).find(is_free).unwrap_or(1000), HOME),
    ] {
        if users.find(name).is_none() {
            append(
                "/etc/passwd",
                &format!("{name}:x:{id}:{id}::{home}:{shell}"),
            )?;
            if groups.find(name).is_none() {
                append("/etc/group", &format!("{name}:x:{id}:"))?;
            }
            // `su` refuses a user without such a line.
            if Path::new("/etc/shadow").exists() {
                append("/etc/shadow", &format!("{name}:*:::::::"))?;
            }
        }
    }
    append("/etc/hosts", "127.0.0.1 localhost sandbox")?;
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
    let user = Account::find(USER)
        .ok_or_else(|| io::Error::other("/etc/passwd of the image is malformed"))?;
    for (folder, shared_mode) in [
        (HOME, None),
        ("/workspace", None),
        ("/tmp", Some(0o1777)),
        (STATE, Some(0o777)),
    ] {
        if fs::symlink_metadata(folder).is_err() {
            fs::create_dir_all(folder)?;
            match shared_mode {
                Some(mode) => fs::set_permissions(folder, Permissions::from_mode(mode))?,
                None => chown(folder, Some(user.uid), Some(user.gid))?,
            }
        }
    }
    // An image keeps its own files of these names.
    let _ = fs::remove_dir("/box");
    let _ = symlink(HOME, "/box");
    let _ =
        fs::create_dir_all("/usr/local/bin").and_then(|()| symlink(warden, "/usr/local/bin/sudo"));
    // The profile of a login shell replaces the search path of the image and of the session.
    let _ = fs::write(
        "/etc/profile.d/00-quorun.sh",
        "PATH=${QUORUN_PATH:-$PATH}\n",
    );
    Ok(())
}

fn append(path: &str, line: &str) -> io::Result<()> {
    let is_open = fs::read(path).is_ok_and(|text| text.last().is_some_and(|last| *last != b'\n'));
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    writeln!(file, "{}{line}", if is_open { "\n" } else { "" })
}
