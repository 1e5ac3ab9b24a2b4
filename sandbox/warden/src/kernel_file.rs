//! Short files of `/proc` that the warden reads after every run. Opening one costs more than reading it.

use std::fs::File;
use std::os::unix::fs::FileExt;

/// An open file whose text the kernel makes anew for each read from its start.
#[derive(Debug, Default)]
pub(crate) struct KernelFile(Option<File>);

impl KernelFile {
    pub(crate) fn open(path: &str) -> Self {
        Self(File::open(path).ok())
    }

    /// Returns the first KiB of the current text, or none if it cannot be read.
    pub(crate) fn read(&self) -> String {
        let mut buffer = [0; 1024];
        let length = match &self.0 {
            Some(file) => file.read_at(&mut buffer, 0).unwrap_or(0),
            None => 0,
        };
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_read_has_current_text() {
        let file = KernelFile::open("/proc/thread-self/comm");
        for name in [c"first", c"second"] {
            rustix::thread::set_name(name).unwrap();
            assert_eq!(file.read().trim_end().as_bytes(), name.to_bytes());
        }
    }
}
