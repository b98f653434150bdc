//! Estimates the sizes of a shard's partitions by stratified sampling of its nodes. Exact sums would slow every write.
//!
//! The result is exact for a tree of up to [`SAMPLED_NODES`] nodes. In a larger one, the sample may miss a few huge values
//! among many small ones; their bytes are then spread like the others.

use crate::tree::Tree;
use crate::tree::shard::own_partition;
use bytes::Bytes;
use dtkv_contract::v1::Shard;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Bounds the time for which the tree is locked. The standard error of a share is below 2 % of the shard.
pub(in crate::tree) const SAMPLED_NODES: usize = 2_048;
/// A large partition has at least this fraction of the bytes.
const LARGE_DIVISOR: u64 = 10;
const LARGE_PARTITIONS_MAX: usize = 4;

/// A sample of a shard's nodes. It shares their keys with the tree, so it can be evaluated after the tree is unlocked.
pub struct Sample {
    shard: Shard,
    /// The key and the size of each sampled node.
    nodes: Vec<(Arc<[u8]>, u64)>,
    /// The total size that the sample would have if all its nodes were of average size.
    expected_bytes: u64,
}

/// How the bytes of a shard are spread over its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionSizes {
    /// Indexed by [`Shard::hash_bucket`].
    pub bytes_by_hash: [u64; Shard::HASH_BUCKETS],
    /// The partition that has more than two thirds of the bytes.
    pub largest: Option<Bytes>,
    /// Up to four partitions that each have a tenth of the bytes, the largest first.
    pub large: Vec<Bytes>,
}

impl Tree {
    /// Takes a sample without reading a key. Returns `None` unless this is a shard with partitions.
    pub fn sample(&self) -> Option<Sample> {
        let shard = self.partitioned()?.clone();
        let sampled = self.slab.sample(SAMPLED_NODES);
        let nodes = Vec::from_iter(sampled.map(|node| (node.key.clone(), node.heap_bytes())));
        let expected_bytes = scale(self.bytes, nodes.len() as u64, self.nodes);
        Some(Sample { shard, nodes, expected_bytes })
    }
}

impl Sample {
    /// Divides `used_bytes` among the partitions. Those that a split has handed to another shard get none.
    pub fn into_sizes(mut self, used_bytes: u64) -> PartitionSizes {
        self.cap_outliers();
        let weights = weigh(&self.shard, self.nodes.iter().map(|(key, bytes)| (&key[..], *bytes)));
        let total: u64 = weights.values().sum();
        let mut buckets = [0_u64; Shard::HASH_BUCKETS];
        for (partition, weight) in &weights {
            buckets[self.shard.hash_bucket(partition)] += weight;
        }
        PartitionSizes {
            bytes_by_hash: buckets.map(|weight| scale(used_bytes, weight, total)),
            largest: dominant(&weights).map(Bytes::copy_from_slice),
            large: large(&weights).map(Bytes::copy_from_slice).collect(),
        }
    }

    /// One huge value in the sample would stand for thousands. The size of the tree shows how many there can be, so the
    /// largest nodes are cut to fit it (winsorizing).
    fn cap_outliers(&mut self) {
        self.nodes.sort_by_key(|(_, bytes)| *bytes);
        let mut left_bytes = self.expected_bytes;
        let count = self.nodes.len();
        for (at, (_, bytes)) in self.nodes.iter_mut().enumerate() {
            *bytes = (*bytes).min(left_bytes / (count - at) as u64);
            left_bytes -= *bytes;
        }
    }
}

type Weights<'k> = BTreeMap<&'k [u8], u64>;

/// The partition that has more than two thirds of the weight of a shard's keys.
pub(crate) fn dominant_partition<'k>(
    shard: &Shard,
    keys: impl Iterator<Item = (&'k [u8], u64)>,
) -> Option<&'k [u8]> {
    dominant(&weigh(shard, keys))
}

/// Adds up the weights of the keys in each partition of a shard.
fn weigh<'k>(shard: &Shard, keys: impl Iterator<Item = (&'k [u8], u64)>) -> Weights<'k> {
    let mut weights = Weights::new();
    for (key, weight) in keys {
        if let Ok(partition) = own_partition(shard, key) {
            *weights.entry(partition).or_default() += weight;
        }
    }
    weights
}

fn dominant<'k>(weights: &Weights<'k>) -> Option<&'k [u8]> {
    let total: u64 = weights.values().sum();
    weights.iter().find(|(_, weight)| 3 * **weight > 2 * total).map(|(partition, _)| *partition)
}

fn large<'k>(weights: &Weights<'k>) -> impl Iterator<Item = &'k [u8]> + use<'k> {
    let total: u64 = weights.values().sum();
    let all = weights.iter().map(|(partition, weight)| (*partition, *weight));
    let mut large = Vec::from_iter(all.filter(|(_, weight)| LARGE_DIVISOR * weight >= total));
    large.sort_by_key(|(_, weight)| Reverse(*weight));
    large.into_iter().take(LARGE_PARTITIONS_MAX).map(|(partition, _)| partition)
}

/// `bytes * part / whole`, without overflow. If `whole` is 0, so is `part`, and the result is 0.
fn scale(bytes: u64, part: u64, whole: u64) -> u64 {
    (u128::from(bytes) * u128::from(part) / u128::from(whole.max(1))) as u64
}
