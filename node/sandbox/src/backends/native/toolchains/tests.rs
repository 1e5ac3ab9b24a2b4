//! Searches in made-up home directories. Lists of paths are separated by spaces.

use std::fs;
use std::process::Command;

use quorun_model::Executor;

use super::*;
use crate::options::Labels;

struct Home {
    root: PathBuf,
    options: Options,
    library_path: Vec<PathBuf>,
    _directory: tempfile::TempDir,
}

impl Home {
    fn with(lists: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let labels = Labels {
            cluster: "test".to_owned(),
            node: 1,
            incarnation: 1,
        };
        let home = Self {
            options: Options::new(Executor::Native, 1, labels, root.join("data")),
            root,
            library_path: Vec::new(),
            _directory: directory,
        };
        for name in lists.iter().flat_map(|list| list.split_whitespace()) {
            home.write(name, "");
        }
        home
    }

    fn paths(&self, list: &str) -> Vec<PathBuf> {
        let names = list.split_whitespace();
        names.map(|name| self.root.join(name)).collect()
    }

    fn prepare(&self, name: &str) -> PathBuf {
        let path = self.root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    /// Writes a file, in which `~` stands for the home directory.
    fn write(&self, name: &str, text: &str) {
        let text = text.replace('~', self.root.to_str().unwrap());
        fs::write(self.prepare(name), text).unwrap();
    }

    /// Another process creates the script, or a fork in a parallel test could keep it busy.
    fn script(&self, name: &str, command: &str) {
        self.write("script", &format!("#!/bin/sh\n{command}\n"));
        let paths = [self.root.join("script"), self.prepare(name)];
        let status = Command::new("install").args(paths).status().unwrap();
        assert!(status.success());
    }

    fn link(&self, name: &str, target: &str) {
        std::os::unix::fs::symlink(self.root.join(target), self.prepare(name)).unwrap();
    }

    fn find(&self, path: &str) -> Result<Toolchains, String> {
        let surroundings = Surroundings {
            home: Some(self.root.clone()),
            temporary: self.root.join("tools/tmp"),
            path: self.paths(path),
            library_path: self.library_path.clone(),
        };
        Toolchains::find_in(&surroundings, &self.options)
    }

    /// Follows links as the kernel does, in rules and in the paths that programs open.
    #[track_caller]
    fn assert_access(&self, found: &Toolchains, readable: &str, private: &str) {
        for (list, expected) in [(readable, true), (private, false)] {
            for path in self.paths(list) {
                let real = path.canonicalize().unwrap();
                let mut rules = found.readable.iter();
                let is_readable = rules.any(|rule| real.starts_with(rule.canonicalize().unwrap()));
                assert_eq!(is_readable, expected, "{}", path.display());
            }
        }
    }

    #[track_caller]
    fn assert_path(&self, found: &Toolchains, expected: &str) {
        let path = Vec::from_iter(std::env::split_paths(&found.path));
        assert_eq!(path, self.paths(&format!("{expected} /usr/bin /bin")));
    }
}

#[test]
fn system_is_readable_only_in_parts() {
    let home = Home::with(&[]);
    let found = home.find("").unwrap();
    home.assert_access(&found, "/bin/sh /etc/passwd", "/etc /usr /usr/local .");
    assert!(found.variables.is_empty());
}

#[test]
fn shims_are_replaced_in_order() {
    let readable = ".rustup/stable/bin/rustc .rustup/stable/lib/rustlib/std \
        .pyenv/3.11/bin/python3 .pyenv/3.11/lib/python3.11/os.py \
        .nvm/22/bin/node .nvm/22/include/node/node.h";
    let private =
        ".cargo/bin/rustup .cargo/credentials.toml .pyenv/3.11/pip.conf .nvm/22/etc/npmrc";
    let home = Home::with(&[readable, private]);
    home.script(".cargo/bin/rustc", "echo ~/.rustup/stable");
    home.script(".pyenv/shims/python3", "echo ~/.pyenv/3.11/bin/python3");
    home.script(".asdf/shims/ruby", "echo no version is set; exit 1");
    home.script(".asdf/shims/perl", "echo /usr/bin/env");

    let path = ".asdf/shims .cargo/bin .nvm/22/bin .pyenv/shims";
    let found = home.find(path).unwrap();
    home.assert_access(&found, readable, private);
    home.assert_path(&found, ".rustup/stable/bin .nvm/22/bin .pyenv/3.11/bin");
}

#[test]
fn conda_settings_stay_private() {
    let readable = "conda/bin/lua conda/lib/liblua.so conda/x86_64-conda-linux-gnu/sysroot/a";
    let private = "conda/.condarc conda/conda-meta/history conda/pkgs/urls.txt \
        conda/etc/conda/activate.d/keys.sh conda/envs/other/bin/lua";
    let home = Home::with(&[readable, private]);
    home.assert_access(&home.find("conda/bin").unwrap(), readable, private);
}

#[test]
fn virtual_environment_does_not_expose_its_project() {
    let readable = "app/pyvenv.cfg app/bin/python3 app/bin/pytest app/lib/python3.12/site-packages/a \
        .local/share/uv/3.12/bin/python3 .local/share/uv/3.12/lib/python3.12/os.py";
    let private = "app/.env app/pip.conf app/bin/activate app/bin/deploy app/lib/keys.py \
        .local/share/uv/credentials";
    let home = Home::with(&[readable, private]);
    home.write("app/pyvenv.cfg", "home = ~/.local/share/uv/3.12/bin\n");
    home.write("app/bin/pytest", "#!~/app/bin/python3\n");
    home.write("app/bin/deploy", "#!/bin/sh\nKEY=1 ~/app/bin/python3 x\n");

    let found = home.find("app/bin").unwrap();
    home.assert_access(&found, readable, private);
    home.assert_path(&found, "app/bin");
}

#[test]
fn being_on_path_grants_nothing() {
    let private = "bin/node include/node/node.h app/bin/python3 app/lib/keys.py \
        .local/bin/python3 .local/lib/python3.12/os.py .local/share/keyrings/login";
    let home = Home::with(&[private]);
    let found = home.find("bin .local/bin app/bin app .").unwrap();
    home.assert_access(&found, "", private);
    home.assert_path(&found, "");
}

#[test]
fn links_lead_to_installations() {
    let readable = "java/21/bin/java java/21/lib/jvm.cfg java/21/conf/security/java.security \
        go/bin/go go/pkg/tool/compile go/src/fmt/print.go";
    let private = "java/21/conf/management/jmxremote.password bin/backup";
    let home = Home::with(&[readable, private]);
    home.link("java/current", "java/21");
    home.link("bin/go", "go/bin/go");

    let found = home.find("bin java/current/bin").unwrap();
    home.assert_access(&found, readable, private);
    home.assert_path(&found, "bin java/current/bin");
    assert!(found.has_command("go") && !found.has_command("backup"));
    for spelling in home.paths("java/current/lib java/21/lib") {
        assert!(found.readable.contains(&spelling), "{found:?}");
    }
}

#[test]
fn private_paths_are_cut_out_of_directories() {
    let readable = "tools/zig/zig tools/etc/zig.conf tools/var/cache";
    let private = "tools/etc/secret tools/.env tools/tmp/a .ssh/key";
    let mut home = Home::with(&[readable, private]);
    home.link("tools/keys", ".ssh");
    home.link("secret", "tools/etc/secret");
    home.options.native_read = home.paths("tools");
    home.options.private_paths = home.paths("secret");
    home.options.data_dir = home.root.join("tools/var/data");

    let found = home.find("tools/zig").unwrap();
    home.assert_access(&found, readable, private);
    home.assert_path(&found, "tools/zig");

    home.write("tools/var/data/log", "");
    home.assert_access(&found, "", "tools/var/data/log");
}

#[test]
fn invalid_native_read_is_named() {
    let mut home = Home::with(&["data/files/a"]);
    for (path, reason) in [
        (".", "home directory"),
        ("/", "home directory"),
        ("data/files", "data directory"),
        ("missing", "No such file"),
    ] {
        home.options.native_read = home.paths(path);
        let error = home.find("").unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn library_path_grants_only_libraries() {
    let readable = "module/lib/libz.so module/lib/libffi.so.8";
    let private = "module/lib/licence.key app/keys.py";
    let mut home = Home::with(&[readable, private]);
    home.library_path = home.paths("app module/lib");

    let found = home.find("").unwrap();
    home.assert_access(&found, readable, private);
    let value = home.root.join("module/lib").into_os_string();
    assert_eq!(found.variables, [("LD_LIBRARY_PATH".to_owned(), value)]);
}
