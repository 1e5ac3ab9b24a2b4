//! Paths in the folder of a session, as clients and models write them.

/// Home folder of a sandbox in E2B, which is the folder of the session here.
pub const HOME: &str = "/home/user";
/// Other names of that folder.
const SAME: [&str; 3] = [HOME, "/box", "~"];

/// Returns a path in the folder of the session, or `None` if it is elsewhere.
pub fn local(path: &str) -> Option<String> {
    let below = SAME.iter().find_map(|folder| {
        let rest = path.strip_prefix(*folder)?;
        (rest.is_empty() || rest.starts_with('/')).then_some(rest)
    });
    let rest = match below {
        Some(rest) => rest,
        None if path.starts_with('/') => return None,
        None => path,
    };
    let mut parts = Vec::new();
    for part in rest.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_below_home_are_local() {
        for (path, own) in [
            ("a.txt", Some("a.txt")),
            ("./a//b/../c", Some("a/c")),
            ("/home/user/a", Some("a")),
            ("/home/user", Some("")),
            ("/home/users", None),
            ("~/a", Some("a")),
            ("~a", Some("~a")),
            ("/box/a", Some("a")),
            ("/tmp/a", None),
            ("../a", None),
            ("/home/user/../x", None),
        ] {
            assert_eq!(local(path).as_deref(), own, "{path}");
        }
    }
}
