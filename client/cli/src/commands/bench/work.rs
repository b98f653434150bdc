//! The workload: its keys and value, and the random choice of operations.

use crate::args::BenchArgs;
use rand::RngExt as _;

/// The keys and the value, shared by all producers.
pub struct Work {
    pub key_count: usize,
    /// What all keys have before their number.
    key_prefix: String,
    pub value: Box<[u8]>,
    /// The partition depth; 0 for groups.
    pub depth: u32,
    groups: usize,
    read_percent: u32,
}

/// Builds a key that is a partition of its own at this partition depth, unless the depth is 0.
pub fn key(directory: &str, depth: u32, number: u32) -> String {
    format!("{}{number}", key_prefix(directory, depth))
}

fn key_prefix(directory: &str, depth: u32) -> String {
    match depth {
        1 => format!("{directory}-key"),
        _ => format!("{directory}{}.key", ".p".repeat(depth.saturating_sub(2) as usize)),
    }
}

impl Work {
    pub fn new(groups: usize, depth: u32, args: &BenchArgs) -> Work {
        let mut value = vec![0; args.value_bytes as usize].into_boxed_slice();
        rand::rng().fill(&mut value[..]);
        Work {
            key_count: args.keys as usize,
            key_prefix: key_prefix(super::DIRECTORY, depth),
            value,
            depth,
            groups,
            read_percent: args.read_percent(),
        }
    }

    /// The key with this number.
    pub fn key(&self, number: usize) -> Vec<u8> {
        let mut key = Vec::new();
        self.write_key(number, &mut key);
        key
    }

    /// Replaces the contents of `key` with the key that has this number. That is faster than a table of all keys, in
    /// which each lookup misses the CPU cache.
    #[inline]
    pub fn write_key(&self, number: usize, key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(self.key_prefix.as_bytes());
        key.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    }

    /// Chooses the next operation at random.
    pub fn draw(&self, rng: &mut FastRng) -> Drawn {
        let key = rng.below(self.key_count);
        let group = if self.groups == 1 { 0 } else { rng.below(self.groups) };
        let is_read = match self.read_percent {
            0 => false,
            100 => true,
            percent => rng.below(100) < percent as usize,
        };
        Drawn { key, group, is_read }
    }
}

/// A randomly chosen operation.
#[derive(Clone, Copy)]
pub struct Drawn {
    /// The number of the key.
    pub key: usize,
    /// Position in the list of groups.
    pub group: usize,
    pub is_read: bool,
}

/// A xorshift* generator. It takes only a few cycles for a number and is good enough to choose keys.
pub struct FastRng(u64);

impl FastRng {
    pub fn new() -> FastRng {
        FastRng(rand::rng().random::<u64>() | 1)
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        let drawn = self.0.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 32;
        ((drawn * bound as u64) >> 32) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::bench::load::tests::args;

    #[test]
    fn each_key_is_a_partition_at_any_depth() {
        for depth in 1..=dtkv_client::keyspace::PARTITION_DEPTH_MAX {
            let key = key("bench", depth, 7).into_bytes();
            assert_eq!(dtkv_client::keyspace::partition::of(&key, depth), Some(&key[..]));
        }
    }

    #[test]
    fn a_reused_buffer_has_only_the_last_key() {
        let work = Work::new(1, 3, &args(&[]));
        let mut key = work.key(1234);
        work.write_key(7, &mut key);
        assert_eq!(key, b"bench.p.key7");
    }

    #[test]
    fn every_key_and_group_is_drawn_and_the_mix_holds() {
        let work = Work::new(3, 0, &args(&["--mix", "25", "--keys", "10"]));
        let mut rng = FastRng::new();
        let mut keys = [0; 10];
        let mut groups = [0; 3];
        let mut reads = 0;
        for _ in 0..10_000 {
            let drawn = work.draw(&mut rng);
            keys[drawn.key] += 1;
            groups[drawn.group] += 1;
            reads += usize::from(drawn.is_read);
        }
        assert!(keys.iter().all(|n| (800..1200).contains(n)), "{keys:?}");
        assert!(groups.iter().all(|n| (3000..3700).contains(n)), "{groups:?}");
        assert!((2200..2800).contains(&reads), "{reads}");
    }
}
