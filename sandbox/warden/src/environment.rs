//! Environment variables of the image, which its tools may need to find their own files.

use std::os::unix::ffi::OsStringExt;

use quorun_warden::protocol::{CPUS_VARIABLE, SOCKET_VARIABLE};

/// User name that programs find in their environment.
pub(crate) const USER_NAME: &str = "quorun";

/// Name and value of a variable.
pub(crate) type Variable = (String, Vec<u8>);

/// Variables that are not taken from the image, because they describe a directory or a user that jobs
/// do not have. The warden sets them for each program as needed. The engine adds `HOSTNAME` by
/// itself.
const JOB_SPECIFIC: [&str; 8] = [
    "HOME",
    "HOSTNAME",
    "LOGNAME",
    "PATH",
    "TMPDIR",
    "USER",
    CPUS_VARIABLE,
    SOCKET_VARIABLE,
];

/// Returns the image's variables. The engine passes them to the first process of a container.
pub(crate) fn image_variables() -> Vec<Variable> {
    without_job_specific(std::env::vars_os().filter_map(|(name, value)| {
        // A variable whose name is not UTF-8 is dropped.
        Some((name.into_string().ok()?, value.into_vec()))
    }))
}

/// Returns the variables of a native sandbox: those of the toolchains, which the node passes on, and
/// the directories and the user under the names that they have in a container.
pub(crate) fn native_variables() -> Vec<Variable> {
    let own = [
        ("HOME", "/box"),
        ("TMPDIR", "/tmp"),
        ("USER", USER_NAME),
        ("LOGNAME", USER_NAME),
    ];
    let mut variables = image_variables();
    variables.extend(own.map(|(name, value)| (name.to_owned(), value.into())));
    variables
}

fn without_job_specific(variables: impl Iterator<Item = Variable>) -> Vec<Variable> {
    variables
        .filter(|(name, _)| !JOB_SPECIFIC.contains(&name.as_str()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_specific_variables_are_dropped() {
        let variables = ["HOME", "GEM_HOME", "PATH", "LANG", "HOSTNAME"];
        let kept = without_job_specific(
            variables
                .map(|name| (name.to_owned(), Vec::new()))
                .into_iter(),
        );
        let names: Vec<_> = kept.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["GEM_HOME", "LANG"]);
    }
}
