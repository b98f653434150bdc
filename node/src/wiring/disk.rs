//! Shrinks the log that groups keep to fit the disk. The engine does the same with its own buffers.

use super::memory::MemoryPlan;
use dtkv_node_base::config::{ByteSize, Config};

/// No limit falls below this.
const BYTES_MIN: u64 = 1 << 20;

/// Lowers the limits of the configuration and of the plan for a disk of this size. 0 means that the size is unknown.
pub(super) fn fit(config: &mut Config, plan: MemoryPlan, total_bytes: u64) -> MemoryPlan {
    let part = |part: u64| if total_bytes == 0 { u64::MAX } else { BYTES_MIN.max(total_bytes / part) };
    let raft = &mut config.raft;
    for (size, bytes_max) in [(&mut raft.log_total_bytes_max, part(8)), (&mut raft.log_tail_bytes, part(128))]
    {
        *size = ByteSize(bytes_max.min(size.0 as u64) as usize);
    }
    MemoryPlan { checkpoint: plan.checkpoint.min(part(128)), ..plan }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_disk_keeps_little_log_and_a_large_one_what_is_configured() {
        let mib = |disk_mib: u64| {
            let mut config = Config::default();
            let plan =
                fit(&mut config, MemoryPlan { limit: 0, log: 0, checkpoint: 32 << 20 }, disk_mib << 20);
            [config.raft.log_total_bytes_max.0, config.raft.log_tail_bytes.0, plan.checkpoint as usize]
                .map(|it| it >> 20)
        };
        assert_eq!(
            [0, 10_240, 1_024, 64].map(mib),
            [[1_024, 32, 32], [1_024, 32, 32], [128, 8, 8], [8, 1, 1]]
        );
    }
}
