//! Image names that container engines accept, as defined by the grammar of
//! `distribution/reference`: `[REGISTRY/]PATH[:TAG][@DIGEST]`.

/// Checks the name of an image. The caller has already checked the syntax of the tag and the
/// digest.
///
/// # Errors
/// Returns the violated rule as text.
pub fn check(name: &str) -> Result<(), &'static str> {
    let name = name.split('@').next().unwrap_or(name);
    let (registry, path) = match name.split_once('/') {
        Some((first, rest)) if is_registry(first) => (Some(first), rest),
        _ => (None, name),
    };
    let (path, tag) = match path.split_once(':') {
        Some((path, tag)) => (path, Some(tag)),
        None => (path, None),
    };
    if let Some(registry) = registry {
        check_registry(registry)?;
    }
    if path.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Err("all letters before the tag are lower case, but for those of a registry");
    }
    if !path.split('/').all(is_component) {
        return Err(
            "between slashes are letters and digits, with one dot, one or two underscores, or hyphens between them",
        );
    }
    if tag.is_some_and(|tag| tag.starts_with(['.', '-'])) {
        return Err("a tag begins with a letter, a digit or an underscore");
    }
    Ok(())
}

/// Returns whether the part before the first slash is a registry. Container engines use the same
/// criteria.
fn is_registry(first: &str) -> bool {
    first == "localhost"
        || first.contains(['.', ':'])
        || first.bytes().any(|byte| byte.is_ascii_uppercase())
}

fn check_registry(registry: &str) -> Result<(), &'static str> {
    let (host, port) = match registry.split_once(':') {
        Some((host, port)) => (host, Some(port)),
        None => (registry, None),
    };
    let is_label = |label: &str| {
        let letters = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        !label.is_empty()
            && label.bytes().all(letters)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    if !host.split('.').all(is_label) {
        return Err("a registry is the name of a host: letters, digits, dots and hyphens");
    }
    if port.is_some_and(|port| port.is_empty() || !port.bytes().all(|b| b.is_ascii_digit())) {
        return Err("the port of a registry is a number");
    }
    Ok(())
}

/// Returns whether a path component is valid. It consists of letters and digits, with separators
/// between them: one dot, one or two underscores, or any number of hyphens.
fn is_component(part: &str) -> bool {
    let is_word = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let separators =
        part.split(|letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit());
    part.bytes().next().is_some_and(is_word)
        && part.bytes().last().is_some_and(is_word)
        && separators
            .filter(|separator| !separator.is_empty())
            .all(|separator| {
                matches!(separator, "." | "_" | "__") || separator.bytes().all(|byte| byte == b'-')
            })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_names_that_engines_accept() {
        let digest = format!("a/b@sha256:{}", "0".repeat(64));
        for name in [
            "python",
            "python:3.13-slim",
            "quorun/sandbox:0.3.0",
            "a/b_c/d__e/f---g.h:Tag_1",
            "ghcr.io/a/b:X",
            "Registry.Example.COM:5000/a",
            "localhost/a",
            "host:5000/a",
            &"0".repeat(64),
            &digest,
        ] {
            assert_eq!(check(name), Ok(()), "{name}");
        }
    }

    #[test]
    fn error_names_the_broken_rule() {
        for (name, rule) in [
            ("My/Lua", "lower case"),
            ("Lua", "lower case"),
            ("Lua:5", "lower case"),
            ("ghcr.io/Me/lua", "lower case"),
            ("a/-b", "between slashes"),
            ("a/b-", "between slashes"),
            ("a_-b", "between slashes"),
            ("a___b", "between slashes"),
            ("a..b", "between slashes"),
            ("a//b", "between slashes"),
            ("a/", "between slashes"),
            ("a:.x", "a tag begins"),
            ("-a.b/c", "name of a host"),
            ("a:x/c", "port"),
            ("a:/c", "port"),
        ] {
            let broken = check(name).unwrap_err();
            assert!(broken.contains(rule), "{name}: {broken}");
        }
    }
}
