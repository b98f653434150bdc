//! Reads the memory limits of this process from its cgroups and from the machine.

use crate::cgroup;
use std::io;
use std::path::Path;

/// Whether a node with this limit has so little memory that it should trade speed for it.
pub fn is_small(limit: u64) -> bool {
    (1..=2 << 30).contains(&limit)
}

/// Whether a node with this limit has a reserve that a few entries of the largest size can use up.
pub fn is_tiny(limit: u64) -> bool {
    (1..256 << 20).contains(&limit)
}

/// The limits of a process or a node, in bytes; 0: none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimits {
    /// The system kills the process above this: the limit of the container, or else the memory of the machine.
    pub hard: u64,
    /// The lower of the hard limit and `memory.high`, above which the system throttles the process.
    pub soft: u64,
}

impl MemoryLimits {
    /// One limit for both.
    pub fn fixed(bytes: u64) -> MemoryLimits {
        MemoryLimits { hard: bytes, soft: bytes }
    }

    /// The present limits of this process.
    ///
    /// # Errors
    /// When a file exists but cannot be read now.
    pub fn read() -> io::Result<MemoryLimits> {
        MemoryLimits::read_under(Path::new("/"))
    }

    /// The equal share of each of these nodes.
    pub fn share(self, nodes: usize) -> MemoryLimits {
        MemoryLimits { hard: self.hard / nodes as u64, soft: self.soft / nodes as u64 }
    }

    /// The lowest limits of the control groups in which this process is. The file system begins at `root`.
    fn read_under(root: &Path) -> io::Result<MemoryLimits> {
        let mut hard = Vec::from_iter(machine_memory(root)?);
        let mut high = Vec::new();
        for group in cgroup::directories(root, "memory")? {
            hard.extend(number(&group.join("memory.max"))?);
            hard.extend(number(&group.join("memory.limit_in_bytes"))?);
            high.extend(number(&group.join("memory.high"))?);
        }
        let hard = hard.into_iter().min();
        let soft = high.into_iter().chain(hard).min();
        Ok(MemoryLimits { hard: hard.unwrap_or(0), soft: soft.unwrap_or(0) })
    }
}

/// The soft limit of this process. None if it has none, or if it cannot be read.
pub fn memory_limit() -> Option<u64> {
    MemoryLimits::read().ok().map(|limits| limits.soft).filter(|limit| *limit > 0)
}

/// The number in a file; None if it is missing or says `max`.
fn number(file: &Path) -> io::Result<Option<u64>> {
    let text = cgroup::read(file)?.filter(|text| text.trim() != "max");
    text.map(|text| text.trim().parse().map_err(io::Error::other)).transpose()
}

fn machine_memory(root: &Path) -> io::Result<Option<u64>> {
    let text = cgroup::read(&root.join("proc/meminfo"))?.unwrap_or_default();
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib = total.and_then(|total| total.trim().trim_end_matches("kB").trim().parse::<u64>().ok());
    Ok(kib.map(|kib| kib * 1024))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        Some(limits(files).unwrap().hard).filter(|limit| *limit > 0)
    }

    fn limits(files: &[(&str, &str)]) -> io::Result<MemoryLimits> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        MemoryLimits::read_under(root.path())
    }

    #[test]
    fn the_lowest_limit_of_a_control_group_counts() {
        let own = ("proc/self/cgroup", "0::/pods/one/store\n");
        let max = |group: &str| format!("sys/fs/cgroup/{group}memory.max");
        assert_eq!(limit(&[own]), None);
        assert_eq!(limit(&[own, (&max("pods/one/store/"), "max\n")]), None);
        let outer = max("pods/one/");
        let inner = max("pods/one/store/");
        assert_eq!(limit(&[own, (&outer, "700\n"), (&inner, "900\n")]), Some(700));
        assert_eq!(limit(&[own, (&outer, "max\n"), (&inner, "900\n")]), Some(900));
        // The container sees its own group as the topmost one.
        assert_eq!(limit(&[own, (&max(""), "500\n")]), Some(500));
        assert_eq!(limit(&[("proc/self/cgroup", "0::/\n"), (&max(""), "500\n")]), Some(500));
    }

    #[test]
    fn memory_high_lowers_only_the_soft_limit() {
        let own = ("proc/self/cgroup", "0::/a\n");
        let max = ("sys/fs/cgroup/a/memory.max", "900\n");
        for (high, soft) in [("700\n", 700), ("max\n", 900), ("1000\n", 900)] {
            let found = limits(&[own, max, ("sys/fs/cgroup/memory.high", high)]);
            assert_eq!(found.unwrap(), MemoryLimits { hard: 900, soft });
        }
    }

    #[test]
    fn a_file_that_cannot_be_read_is_not_taken_for_no_limit() {
        let own = ("proc/self/cgroup", "0::/\n");
        assert!(limits(&[own, ("sys/fs/cgroup/memory.max", "")]).is_err());
        assert!(limits(&[own, ("sys/fs/cgroup/memory.max/a-directory", "")]).is_err());
    }

    #[test]
    fn older_control_groups_have_a_hierarchy_for_memory() {
        let own = ("proc/self/cgroup", "5:cpu,cpuacct:/a\n4:memory:/a/b\n0::/a\n");
        let file = "sys/fs/cgroup/memory/a/b/memory.limit_in_bytes";
        assert_eq!(limit(&[own, (file, "800\n")]), Some(800));
        assert_eq!(limit(&[own, ("sys/fs/cgroup/cpu/a/memory.limit_in_bytes", "1\n")]), None);
    }

    #[test]
    fn this_machine_has_a_limit() {
        let found = memory_limit().expect("a limit");
        assert!(found > 16 << 20, "{found}");
    }
}
