//! Variables in the values and paths of steps.

use std::collections::BTreeMap;

/// Maximum size of a result, in bytes.
const MAX_SIZE: usize = 128 << 10;

/// Replaces `$NAME`, `${NAME}`, `${NAME:-default}` and `${NAME:+other}`. `$$` is a dollar sign.
pub(super) fn expand(text: &str, variables: &BTreeMap<String, String>) -> Result<String, String> {
    let mut done = String::new();
    let mut rest = text;
    let value = |name: &str| variables.get(name).map_or("", String::as_str);
    while let Some((before, after)) = rest.split_once('$') {
        done += before;
        if let Some(braced) = after.strip_prefix('{') {
            let inner;
            (inner, rest) = braced
                .split_once('}')
                .ok_or("a `${` is not closed, or is within another")?;
            let (name, modifier) = split_name(inner);
            match (
                modifier.split_at_checked(2).unwrap_or((modifier, "")),
                value(name).is_empty(),
            ) {
                ((":-", other), true) | ((":+", other), false) => {
                    done += &expand(other, variables)?;
                }
                (("" | ":-" | ":+", other), _) if !other.contains("${") => done += value(name),
                _ => {
                    return Err(format!(
                        "`${{{inner:.100}}}` is not supported; a variable can have `:-` or `:+`, without further braces"
                    ));
                }
            }
        } else {
            let (text, after) = match split_name(after) {
                ("", after) => ("$", after.strip_prefix('$').unwrap_or(after)),
                (name, after) => (value(name), after),
            };
            done += text;
            rest = after;
        }
        if done.len() > MAX_SIZE {
            return Err(format!("a value has more than {MAX_SIZE} bytes"));
        }
    }
    Ok(done + rest)
}

fn split_name(text: &str) -> (&str, &str) {
    text.split_at(
        text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
            .unwrap_or(text.len()),
    )
}
