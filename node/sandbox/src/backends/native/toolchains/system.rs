//! The parts of the operating system that programs may read.

use std::path::{Path, PathBuf};

use super::pattern;

/// Installed software below a prefix. `etc` and `src` hold credentials and applications.
const SOFTWARE: &str = "bin include lib lib32 lib64 libexec sbin share";

/// Directories, each with the patterns of its readable entries.
const READABLE: &[(&str, &str)] = &[
    ("/", "bin lib lib32 lib64 sbin gnu/store nix/store"),
    ("/usr", SOFTWARE),
    ("/usr", "*-linux-gnu *-linux-musl *-suse-linux"),
    ("/usr/local", SOFTWARE),
    // The loader and the C library.
    (
        "/etc",
        "alternatives ld.so.cache ld.so.conf* ld-musl-*.path",
    ),
    ("/etc", "group nsswitch.conf passwd protocols services"),
    ("/etc", "locale.alias localtime timezone"),
    // Data of common libraries.
    ("/etc", "debian_version os-release"),
    ("/etc", "fonts inputrc magic mime.types terminfo"),
    // Only the bundles of public certificates: keys are often stored beside single ones.
    ("/etc/ssl", "certs/ca-certificates.crt certs/java/cacerts"),
    ("/etc", "crypto-policies pki/ca-trust/extracted"),
    ("/etc", "pki/tls/openssl.cnf ssl/openssl.cnf"),
    // Parts of toolchains that distributions move here. The settings of PHP's servers stay private.
    ("/etc", "java java-* matplotlibrc pylintrc pypy3* python3*"),
    ("/etc", "maven/logging maven/m2.conf"),
    ("/etc", "php/*/cli php/*/mods-available php.d php.ini"),
    ("/etc", "php*/conf.d php*/php.ini"),
    // The standard image has Node and its libraries outside of /usr.
    ("/opt/node", SOFTWARE),
    ("/opt/node", "ssl/openssl.cnf"),
    ("/", "node_modules"),
];

/// Returns the readable paths that this host has.
pub(super) fn readable() -> Vec<PathBuf> {
    READABLE
        .iter()
        .flat_map(|&(directory, patterns)| pattern::find(Path::new(directory), patterns))
        .collect()
}

/// Returns the credentials that this host has below the readable paths.
pub(super) fn private() -> Vec<PathBuf> {
    let patterns = "etc/java-*/management/*.password etc/java/*/*/conf/management/*.password \
        usr/share/pip/pip.conf usr/local/share/.config";
    pattern::find(Path::new("/"), patterns)
}
