//! The environment variables of a process.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use quorun_warden::protocol::container::{Launch, STATE, USER};

use crate::container::accounts::Account;
use crate::container::file_calls;
use crate::options::DEFAULT_PATH;

pub(super) type Variables = BTreeMap<OsString, OsString>;

/// Collects the variables of the image, the user, the session, its cells and the process itself.
/// Later ones override earlier ones.
pub(super) fn collect_variables(launch: &Launch, account: &Account, root: &Path) -> Variables {
    let mut env = initial_variables(launch, account, root);
    if launch.terminal.is_some() {
        env.insert("TERM".into(), "xterm-256color".into());
    }

    let to_os_strings = |(name, value): &(String, String)| (name.into(), value.into());
    env.extend(launch.env.iter().map(to_os_strings));
    if launch.follows_cells
        && let Ok(changes) = fs::read(file_calls::resolve(root, STATE).join("environ"))
    {
        apply_changes(&mut env, &changes);
    }
    env.extend(launch.own_env.iter().map(to_os_strings));

    if launch.adds_variables
        && let Some(path) = env.get(OsStr::new("PATH"))
    {
        env.insert("QUORUN_PATH".into(), path.clone());
    }
    env
}

/// Returns the variables of the image and of the user.
fn initial_variables(launch: &Launch, account: &Account, root: &Path) -> Variables {
    let mut env: Variables = std::env::vars_os().collect();
    if launch.adds_variables {
        env.entry("LANG".into()).or_insert_with(|| "C.UTF-8".into());
        env.entry("TMPDIR".into())
            .or_insert_with(|| file_calls::resolve(root, "/tmp").into());
    }

    if launch.adds_variables || account.name == USER {
        let path = std::env::var("PATH").unwrap_or_else(|_| DEFAULT_PATH.to_owned());
        let path = format!("{path}:{}/.local/bin", account.home);
        let user_variables = [
            ("PATH", &path),
            ("HOME", &account.home),
            ("USER", &account.name),
            ("LOGNAME", &account.name),
        ];
        env.extend(user_variables.map(|(name, value)| (name.into(), value.into())));
    } else if !image_sets_home() {
        env.insert("HOME".into(), (&account.home).into());
    }
    env
}

/// Returns whether `HOME` comes from the image. Otherwise the engine has given the warden the home
/// directory of root, or `/`.
fn image_sets_home() -> bool {
    let home_of_root = Account::find("0").map(|root| root.home);
    std::env::var("HOME").is_ok_and(|home| home != "/" && Some(home) != home_of_root)
}

/// Applies the changes that cells have made, which are separated by zero bytes. `name=value` sets a
/// variable, and a name alone removes it.
fn apply_changes(env: &mut Variables, changes: &[u8]) {
    for change in changes.split(|byte| *byte == 0) {
        let mut parts = change
            .splitn(2, |byte| *byte == b'=')
            .map(|part| OsStr::from_bytes(part).to_owned());
        let name = parts.next().unwrap_or_default();
        match parts.next() {
            Some(value) => env.insert(name, value),
            None => env.remove(&name),
        };
    }
}
