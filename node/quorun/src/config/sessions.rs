//! Sizes of sessions. Those that the operator has not set follow the size of this host.

use quorun_sessions::Sizes;

use super::limits::MAX_MEMORY_MB;
use crate::settings::Settings;

/// Disk of a session that asks for none, and the largest one, in MiB.
const DISK_MB: u64 = 4096;
const MOST_DISK_MB: u64 = 100 << 10;
/// Sizes of the caches of images and of layers on one engine, in MiB.
const IMAGE_CACHE_MB: u64 = 50 << 10;
const LAYER_CACHE_MB: u64 = 20 << 10;
/// Processes that a session can ask for: for each processor of the host, and in all.
const PROCESSES_PER_CPU: u32 = 1024;
const MOST_PROCESSES: u32 = 16_384;

/// Returns the sizes that sessions can ask for. A maximum for jobs applies unless sessions have their own.
pub fn sizes(settings: &Settings) -> Sizes {
    let processors = host_processors();
    let memory_mb = settings.max_session_memory_mb.or(settings.max_memory_mb);
    let processes = settings.max_session_processes.or(settings.max_processes);
    let part_of_disk = || (disk_mb(settings).unwrap_or(0) / 4).clamp(DISK_MB, MOST_DISK_MB);
    Sizes {
        max_cpus: settings.max_session_cpus.unwrap_or(processors),
        max_memory_kb: memory_mb.unwrap_or_else(|| total_memory_mb(settings).max(MAX_MEMORY_MB))
            << 10,
        max_processes: processes
            .unwrap_or_else(|| (PROCESSES_PER_CPU * processors).min(MOST_PROCESSES)),
        max_disk_mb: settings.session_disk_mb.unwrap_or_else(part_of_disk),
        disk_mb: usual_disk_mb(settings),
    }
}

/// Returns the disk of a session that asks for none, in MiB.
pub fn usual_disk_mb(settings: &Settings) -> u64 {
    settings.session_disk_mb.unwrap_or(DISK_MB)
}

/// Returns the memory that the sessions on this node may use together, in MiB.
pub fn total_memory_mb(settings: &Settings) -> u64 {
    let usual = || host_memory_mb().unwrap_or(4096) * 3 / 4;
    settings.session_memory_mb.unwrap_or_else(usual)
}

/// Returns the part of [`total_memory_mb`] that they may keep when the host is short of memory.
pub fn own_memory_mb(settings: &Settings) -> u64 {
    let usual = || share(settings, total_memory_mb(settings));
    settings.session_memory_mb.unwrap_or_else(usual)
}

/// Returns the size of this node's cache of pulled images, in MiB.
pub fn image_cache_mb(settings: &Settings) -> u64 {
    settings
        .session_image_cache_mb
        .unwrap_or_else(|| share(settings, IMAGE_CACHE_MB))
}

/// Returns the size of this node's cache of layers, in MiB.
pub fn layer_cache_mb(settings: &Settings) -> u64 {
    settings
        .session_layer_cache_mb
        .unwrap_or_else(|| share(settings, LAYER_CACHE_MB))
}

/// Returns this node's share of what all nodes of its host have together.
fn share(settings: &Settings, whole: u64) -> u64 {
    whole.div_ceil(settings.machine_nodes.into())
}

/// Returns the number of the host's processors. Limits of the node's own process do not apply to sessions.
pub fn host_processors() -> u32 {
    let text = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    // The first such line has the sums.
    let lines = text.lines().filter(|line| line.starts_with("cpu")).skip(1);
    (lines.count() as u32).max(1)
}

fn host_memory_mb() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kb = text.strip_prefix("MemTotal:")?.split_whitespace().next()?;
    Some(kb.parse::<u64>().ok()? >> 10)
}

/// Returns the size of the file system with the data directory, in MiB.
fn disk_mb(settings: &Settings) -> Option<u64> {
    let disk = rustix::fs::statvfs(&settings.data).ok()?;
    Some(disk.f_blocks.saturating_mul(disk.f_frsize) >> 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_nodes_divide_only_defaults() {
        let shared = Settings {
            machine_nodes: 3,
            ..Settings::default()
        };
        let explicit = Settings {
            session_memory_mb: Some(90),
            session_image_cache_mb: Some(90),
            session_layer_cache_mb: Some(90),
            ..shared.clone()
        };
        for size in [own_memory_mb, image_cache_mb, layer_cache_mb] {
            assert_eq!(size(&shared), size(&Settings::default()).div_ceil(3));
            assert_eq!(size(&explicit), 90);
        }
        assert_eq!(
            sizes(&shared).max_memory_kb,
            sizes(&Settings::default()).max_memory_kb
        );
    }

    #[test]
    fn manual_has_the_sizes_of_sessions() {
        let page = include_str!("../../../../docs/reference/sessions.md").replace(',', "");
        for cells in [
            format!("| {PROCESSES_PER_CPU} for each of the host's up to {MOST_PROCESSES} |"),
            format!("| what differs from the image | {} GiB |", DISK_MB >> 10),
            format!(" of the node's disk up to {} GiB |", MOST_DISK_MB >> 10),
        ] {
            assert!(page.contains(&cells), "{cells}");
        }
    }
}
