//! A file of fixed size that is written in place. In a simulation, it is in memory.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

#[cfg(feature = "simulation")]
use crate::simulation::file as simulated;

/// Linux caches a file in pieces as large as the writes and the reads ahead that have filled them,
/// up to 2 MiB. ext4 walks all blocks of a piece for each write and sync, so they are kept small.
const PAGE: usize = 4096;

#[derive(Debug)]
pub(super) enum Storage {
    File(File),
    #[cfg(feature = "simulation")]
    Simulated(simulated::Image),
}

impl Storage {
    /// Creates a file of zeros, and returns when its content is on disk.
    pub(super) fn create(path: &Path, size: usize) -> io::Result<Self> {
        #[cfg(feature = "simulation")]
        if let Some(image) = simulated::open(path) {
            image.replace(vec![0; size]);
            return Ok(Self::Simulated(image));
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)?;
        let file = Self::File(file);
        file.zero(size)?;
        Ok(file)
    }

    /// Writes `size` zeros, and returns when they are on disk.
    pub(super) fn zero(&self, size: usize) -> io::Result<()> {
        for at in (0..size).step_by(PAGE) {
            self.write(at, &[0; PAGE][..PAGE.min(size - at)])?;
        }
        self.sync()
    }

    /// Opens a file of at least `size` bytes.
    pub(super) fn open(path: &Path, size: usize) -> io::Result<Self> {
        let damaged = |what: &str| {
            let name = path.file_name().unwrap_or_default().display();
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("its file {name} {what}"),
            )
        };
        #[cfg(feature = "simulation")]
        if let Some(image) = simulated::open(path) {
            return Ok(Self::Simulated(image));
        }
        let file = match OpenOptions::new().read(true).write(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(damaged("is missing"));
            }
            other => other?,
        };
        if file.metadata()?.len() < size as u64 {
            return Err(damaged("is cut short"));
        }
        // See `PAGE`. The file works without the advice.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::Random);
        Ok(Self::File(file))
    }

    pub(super) fn read(&self) -> io::Result<Vec<u8>> {
        match self {
            Self::File(file) => {
                let mut content = Vec::new();
                let mut reader: &File = file;
                reader.read_to_end(&mut content)?;
                Ok(content)
            }
            #[cfg(feature = "simulation")]
            Self::Simulated(image) => Ok(image.read()),
        }
    }

    pub(super) fn write(&self, at: usize, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::File(file) => file.write_all_at(bytes, at as u64),
            #[cfg(feature = "simulation")]
            Self::Simulated(image) => {
                image.write(at, bytes);
                Ok(())
            }
        }
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        match self {
            Self::File(file) => file.sync_data(),
            #[cfg(feature = "simulation")]
            Self::Simulated(image) => {
                image.sync();
                Ok(())
            }
        }
    }

    /// Gives back what the file has beyond `size` bytes.
    pub(super) fn shrink(&self, size: usize) -> io::Result<()> {
        match self {
            Self::File(file) if file.metadata()?.len() > size as u64 => file.set_len(size as u64),
            _ => Ok(()),
        }
    }
}
