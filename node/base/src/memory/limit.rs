//! How much memory this process may take.

use std::fs::read_to_string;
use std::path::Path;

/// Whether a node with this limit has so little memory that saving some is worth time.
pub fn is_small(limit: u64) -> bool {
    (1..=2 << 30).contains(&limit)
}

/// Whether a node with this limit has a reserve that a few entries of the largest size can use up.
pub fn is_tiny(limit: u64) -> bool {
    (1..256 << 20).contains(&limit)
}

/// The limit of the container, or else the memory of the machine. None if neither can be read.
pub fn memory_limit() -> Option<u64> {
    let root = Path::new("/");
    container_limit(root).into_iter().chain(machine_memory(root)).min()
}

/// The lowest limit of the control groups in which this process is. The file system begins at `root`.
fn container_limit(root: &Path) -> Option<u64> {
    let groups = crate::cgroup::directories(root, "memory").into_iter();
    groups
        .flat_map(|group| ["memory.max", "memory.limit_in_bytes"].map(|file| number(&group.join(file))))
        .flatten()
        .min()
}

/// The number in a file; None if it says `max`.
fn number(file: &Path) -> Option<u64> {
    read_to_string(file).ok()?.trim().parse().ok()
}

fn machine_memory(root: &Path) -> Option<u64> {
    let text = read_to_string(root.join("proc/meminfo")).ok()?;
    let kib = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(kib.trim().trim_end_matches("kB").trim().parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        container_limit(root.path())
    }

    #[test]
    fn the_lowest_limit_of_a_control_group_counts() {
        let own = ("proc/self/cgroup", "0::/pods/one/store\n");
        let max = |group: &str| format!("sys/fs/cgroup/{group}memory.max");
        assert_eq!(limit(&[own]), None);
        assert_eq!(limit(&[own, (&max("pods/one/store/"), "max\n")]), None);
        let (outer, inner) = (max("pods/one/"), max("pods/one/store/"));
        assert_eq!(limit(&[own, (&outer, "700\n"), (&inner, "900\n")]), Some(700));
        assert_eq!(limit(&[own, (&outer, "max\n"), (&inner, "900\n")]), Some(900));
        // The container sees its own group as the topmost one.
        assert_eq!(limit(&[own, (&max(""), "500\n")]), Some(500));
        assert_eq!(limit(&[("proc/self/cgroup", "0::/\n"), (&max(""), "500\n")]), Some(500));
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
