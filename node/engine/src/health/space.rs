//! Watches the free space of the disk under the data directory.
//!
//! A write that fails for lack of space ends the process, so growth has to stop earlier: the node refuses it
//! when less than the reserve is free. The reserve is for votes, removes, entries of other leaders, and the
//! flushes and compactions that free space.

use crate::EngineMetrics;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The default reserve: this size, or a part of a small disk.
const RESERVE_BYTES_MAX: u64 = 512 << 20;
const RESERVE_PART: u64 = 20;
/// Growth is accepted again when this part of the reserve is free beyond it. This prevents flapping.
const RELIEF_PART: u64 = 8;

/// Total and free size of a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSize {
    /// Free for this process.
    pub free: u64,
    /// Total size.
    pub total: u64,
}

/// Measures the disk under a directory.
pub type DiskProbe = Arc<dyn Fn(&Path) -> io::Result<DiskSize> + Send + Sync>;

/// Asks the operating system.
///
/// # Errors
/// When the directory cannot be accessed.
pub fn disk_size(directory: &Path) -> io::Result<DiskSize> {
    let found = rustix::fs::statvfs(directory)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(DiskSize { free: bytes(found.f_bavail), total: bytes(found.f_blocks) })
}

/// The space on an engine's disk, as last measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// Free bytes; 0 before the first successful measurement.
    pub free_bytes: u64,
    /// Growth is refused when less than this is free.
    pub reserve_bytes: u64,
    /// Whether growth is refused now.
    pub is_low: bool,
}

/// Watches the free space.
pub(crate) struct SpaceWatch {
    directory: PathBuf,
    probe: DiskProbe,
    metrics: EngineMetrics,
    reserve: u64,
    free: AtomicU64,
    is_low: AtomicBool,
}

impl SpaceWatch {
    /// Measures the disk for the first time. `reserve`: None for a default that fits the disk, 0 for none.
    pub(crate) fn new(
        directory: &Path,
        probe: DiskProbe,
        reserve: Option<u64>,
        metrics: EngineMetrics,
    ) -> SpaceWatch {
        let fitting = || match probe(directory) {
            Ok(size) => RESERVE_BYTES_MAX.min(size.total / RESERVE_PART),
            Err(_) => RESERVE_BYTES_MAX,
        };
        let reserve = reserve.unwrap_or_else(fitting);
        metrics.disk_reserve_bytes.set(as_gauge(reserve));
        let watch = SpaceWatch {
            directory: directory.to_owned(),
            probe,
            metrics,
            reserve,
            free: AtomicU64::new(0),
            is_low: AtomicBool::new(false),
        };
        watch.look();
        watch
    }

    /// Measures the disk again. If that fails, the last result stays valid.
    pub(crate) fn look(&self) {
        let free = match (self.probe)(&self.directory) {
            Ok(size) => size.free,
            Err(error) => {
                tracing::debug!(%error, "cannot read the free space of the data directory");
                return;
            }
        };
        self.free.store(free, Ordering::Relaxed);
        self.metrics.disk_free_bytes.set(as_gauge(free));
        let was_low = self.is_low.load(Ordering::Relaxed);
        let bound =
            if was_low { self.reserve.saturating_add(self.reserve / RELIEF_PART) } else { self.reserve };
        let is_low = free < bound;
        if is_low == was_low {
            return;
        }
        self.is_low.store(is_low, Ordering::Relaxed);
        self.metrics.disk_low.set(is_low.into());
        let reserve = self.reserve;
        if is_low {
            tracing::warn!(free, reserve, "the disk is nearly full: refusing writes that grow the data");
        } else {
            tracing::info!(free, reserve, "the disk has space again");
        }
    }

    pub(crate) fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    pub(crate) fn state(&self) -> DiskSpace {
        DiskSpace {
            free_bytes: self.free.load(Ordering::Relaxed),
            reserve_bytes: self.reserve,
            is_low: self.is_low(),
        }
    }
}

fn as_gauge(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus::Registry;

    /// A watch of a disk of 100,000 bytes whose free bytes the test sets.
    fn watch(reserve: Option<u64>) -> (Arc<AtomicU64>, SpaceWatch) {
        let free = Arc::new(AtomicU64::new(50_000));
        let seen = free.clone();
        let probe: DiskProbe =
            Arc::new(move |_| Ok(DiskSize { free: seen.load(Ordering::Relaxed), total: 100_000 }));
        let watch =
            SpaceWatch::new(Path::new("."), probe, reserve, EngineMetrics::register(&Registry::new()));
        (free, watch)
    }

    #[test]
    fn a_disk_is_low_below_its_reserve_and_heals_a_little_above() {
        let (free, watch) = watch(Some(8_000));
        for (now, is_low) in [(8_000, false), (7_999, true), (8_500, true), (8_999, true), (9_000, false)] {
            free.store(now, Ordering::Relaxed);
            watch.look();
            let expected = DiskSpace { free_bytes: now, reserve_bytes: 8_000, is_low };
            assert_eq!(watch.state(), expected);
            assert_eq!(watch.metrics.disk_low.get(), i64::from(is_low));
        }
    }

    #[test]
    fn the_reserve_fits_the_disk_unless_it_is_set() {
        assert_eq!(watch(None).1.state().reserve_bytes, 5_000);
        let (free, never) = watch(Some(0));
        free.store(0, Ordering::Relaxed);
        never.look();
        assert!(!never.is_low());
    }

    #[test]
    fn a_real_disk_has_a_size() {
        let size = disk_size(Path::new(".")).expect("this directory is on a disk");
        assert!(size.total > 0 && size.free <= size.total, "{size:?}");
        assert!(disk_size(Path::new("no/such/directory")).is_err());
    }
}
