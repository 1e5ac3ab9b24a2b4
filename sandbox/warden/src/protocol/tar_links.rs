//! Symbolic links in the tar archives that clients download.

use std::ffi::OsStr;
use std::io;
use std::path::Path;

/// Appends a symbolic link to a tar archive, with exactly this target.
///
/// # Errors
/// Returns an error if the name is invalid, or the archive cannot be written.
pub fn append_link(
    archive: &mut tar::Builder<impl io::Write>,
    header: &mut tar::Header,
    name: &Path,
    target: &OsStr,
) -> io::Result<()> {
    // The library would tidy up a target that fits into the header.
    if header
        .set_link_name_literal(target.as_encoded_bytes())
        .is_ok()
    {
        return archive.append_data(header, name, io::empty());
    }
    archive.append_link(header, name, target)
}
