//! Validation of the names of end users.

use super::error::Invalid;
use super::rules::not_printable;
use crate::caller::Principal;

/// Maximum length of an end user's name, in bytes.
pub const MAX_END_USER: usize = 128;

/// Validates the name of an end user.
///
/// # Errors
/// Returns an error if the name is empty, too long, has control characters, or cannot be a segment
/// of a URL's path.
pub fn check_end_user(name: &str) -> Result<(), Invalid> {
    if name.is_empty() || name.len() > MAX_END_USER || name.contains(char::is_control) {
        let detail =
            format!("end_user should be 1 to {MAX_END_USER} bytes without control characters");
        return Err(not_printable("end_user", detail, name, MAX_END_USER));
    }
    if matches!(name, "." | "..") {
        let detail = "end_user cannot be `.` or `..`, because no URL could name it";
        return Err(Invalid::new("end_user", detail).with_value(name));
    }
    Ok(())
}

/// Returns the end user of a request: that of its temporary token, or else the one that it names.
///
/// # Errors
/// Returns an error if the name is invalid, or differs from that of the token.
pub fn end_user_of(caller: &Principal, named: Option<&str>) -> Result<Option<String>, Invalid> {
    if let Some(name) = named {
        check_end_user(name)?;
        if caller.end_user().is_some_and(|own| own != name) {
            let detail = "end_user differs from that of this temporary token; leave it out";
            return Err(Invalid::new("end_user", detail).with_value(name));
        }
    }
    Ok(caller.end_user().or(named).map(str::to_owned))
}
