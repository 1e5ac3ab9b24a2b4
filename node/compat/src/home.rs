//! Paths of a session, as clients and models write them.

pub use quorun_sessions::HOME;

/// Returns a path from the root, without `.` and `..`. A relative one is below the home directory.
pub fn absolute(path: &str) -> String {
    within(HOME, path)
}

/// Like [`absolute`], but a relative path is below `directory`.
pub fn within(directory: &str, path: &str) -> String {
    let below = ["/box", "~"].iter().find_map(|home| {
        let rest = path.strip_prefix(*home)?;
        (rest.is_empty() || rest.starts_with('/')).then_some(rest)
    });
    let base = match below {
        Some(_) => HOME,
        None if path.starts_with('/') => "",
        None => directory,
    };
    let mut parts = Vec::new();
    for part in base.split('/').chain(below.unwrap_or(path).split('/')) {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_begin_at_home() {
        for (path, expected) in [
            ("", HOME),
            ("./a//b/../c/", "/home/user/a/c"),
            ("~/a", "/home/user/a"),
            ("~a", "/home/user/~a"),
            ("/box/a", "/home/user/a"),
            ("/boxes", "/boxes"),
            ("../a", "/home/a"),
            ("/..", "/"),
        ] {
            assert_eq!(absolute(path), expected, "{path}");
        }
    }
}
