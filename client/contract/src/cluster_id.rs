//! The cluster id in gRPC metadata. Nodes send theirs with every response. Clients send the id of their cluster with
//! every request, so that a node of another cluster refuses the request without carrying it out.

use crate::v1::Failure;
use crate::v1::failure::Reason;
use http::HeaderValue;

/// Metadata key, in requests and responses.
pub const METADATA: &str = "dtkv-cluster-id";

/// Metadata key in the responses of a restored cluster: the id of the cluster that it has replaced.
pub const RESTORED_FROM: &str = "dtkv-restored-from";

/// Longer ids are not sent.
const BYTES_MAX: usize = 256;

/// Converts an id to a metadata value. Returns `None` for an id that is empty, longer than 256 bytes, or not printable
/// ASCII without blanks; clients of such a cluster are not checked.
pub fn to_metadata(id: &str) -> Option<HeaderValue> {
    let is_valid = (1..=BYTES_MAX).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_valid {
        return None;
    }
    HeaderValue::from_str(id).ok()
}

/// The failure that a node of cluster `own` returns to a client of cluster `wanted`.
pub fn mismatch(own: &str, wanted: &str) -> Failure {
    let state = match own {
        "" => "has not joined a cluster yet".to_owned(),
        own => format!("belongs to cluster {own}"),
    };
    let message = format!("this node {state}, but the client uses cluster {wanted}");
    Failure { reason: Reason::ClusterMismatch.into(), message, ..Failure::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_that_fit_into_metadata_are_sent() {
        let uuid = "0a8ef4f4-5f0c-4f6e-a1ed-1c5d0b8a3c55";
        assert_eq!(to_metadata(uuid).unwrap(), uuid);
        for id in ["", " padded ", "two words", "line\nbreak", "größe", "x".repeat(BYTES_MAX + 1).as_str()]
        {
            assert_eq!(to_metadata(id), None, "{id:?}");
        }
    }
}
