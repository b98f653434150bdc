//! The CPU time that this process uses, and its CPU quota.

use std::fs::read_to_string;
use std::path::Path;
use std::time::Duration;

/// The CPU time of all threads since the start. `None` if the system does not report it, and in a simulation.
pub fn used_time() -> Option<Duration> {
    let stat = read_to_string("/proc/self/stat").ok()?;
    if dtkv_host::is_simulated() {
        return None;
    }
    // User and system time are the 14th and 15th field. The second one is the name, which may contain anything.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks: u64 = times.map(|ticks| ticks.parse::<u64>().ok()).sum::<Option<_>>()?;
    Some(Duration::from_millis(ticks * 1_000 / rustix::param::clock_ticks_per_second()))
}

/// The number of cores that this process can keep busy. Its cgroup may allow a fraction of one.
pub fn cores() -> f64 {
    let usable = rustix::thread::sched_getaffinity(None).map_or(1, |cores| cores.count());
    quota(Path::new("/")).min(usable.into())
}

/// The lowest quota of the control groups in which this process is, in cores. The file system begins at `root`.
fn quota(root: &Path) -> f64 {
    let of_group = |group: std::path::PathBuf| {
        let read = |file| read_to_string(group.join(file)).ok();
        let text =
            read("cpu.max").or_else(|| Some(read("cpu.cfs_quota_us")? + &read("cpu.cfs_period_us")?))?;
        // Without a quota, the first number is `max` or -1, which does not parse.
        let mut numbers = text.split_whitespace().map(|number| number.parse::<u32>().ok().map(f64::from));
        Some(numbers.next()?? / numbers.next()??)
    };
    let groups = crate::cgroup::directories(root, "cpu").unwrap_or_default();
    groups.into_iter().filter_map(of_group).fold(f64::INFINITY, f64::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota_with(files: &[(&str, &str)]) -> f64 {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let file = root.path().join(path);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, text).unwrap();
        }
        quota(root.path())
    }

    #[test]
    fn the_lowest_quota_counts_in_both_versions_of_control_groups() {
        let own = ("proc/self/cgroup", "0::/a/b\n");
        let unlimited = ("sys/fs/cgroup/a/b/cpu.max", "max 100000\n");
        assert_eq!(quota_with(&[own, unlimited]), f64::INFINITY);
        assert_eq!(quota_with(&[own, unlimited, ("sys/fs/cgroup/a/cpu.max", "10000 100000\n")]), 0.1);

        let own = ("proc/self/cgroup", "5:cpu,cpuacct:/a\n");
        let period = ("sys/fs/cgroup/cpu/a/cpu.cfs_period_us", "1000\n");
        assert_eq!(
            quota_with(&[own, period, ("sys/fs/cgroup/cpu/a/cpu.cfs_quota_us", "-1\n")]),
            f64::INFINITY
        );
        assert_eq!(quota_with(&[own, period, ("sys/fs/cgroup/cpu/a/cpu.cfs_quota_us", "1500\n")]), 1.5);
    }
}
