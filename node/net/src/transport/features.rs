//! Feature negotiation. Nodes of different releases run side by side during a rolling upgrade, so a node uses a feature
//! only with the peers that support it. This module has the rule for each feature; the input is the peer's hello.
//!
//! Changes to the log and the stored state are not features of one peer: they wait until all nodes know their data
//! format.

use super::{Peer, Transport};
use dtkv_node_base::disk_format::{FORMAT_ANNOTATIONS, FORMAT_INHERITED_TTLS, FORMAT_SPLITS};
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;

/// A capability that earlier releases lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// The peer answers roll calls, so its replicas need no heartbeats.
    RollCalls,
    /// The peer answers forwarded calls.
    Forwarding,
    /// The peer sends and understands receipts for snapshots.
    SnapshotReceipts,
    /// The peer opens a tunnel on request.
    Tunnels,
    /// The peer sends and understands access reports.
    AccessReports,
    /// The peer's HTTP API reads opaque tokens for pages and guards, and not only percent-encoded keys.
    UrlTokens,
    /// The peer answers a `LayoutQuery`.
    LayoutQueries,
    /// The peer compares its records of groups with those of this node.
    GroupRecords,
}

/// How a hello announces a feature.
enum Announcement {
    /// By a field of its own, which earlier releases leave out.
    Flag(fn(&pb::Hello) -> bool),
    /// By this data format or a later one, because both came with the same release.
    Format(u32),
}

/// The assumption about a peer that has sent no hello yet, or no data format (before 0.8.0).
#[derive(PartialEq)]
enum IfUnknown {
    Supported,
    Unsupported,
}

impl Feature {
    fn rule(self) -> (Announcement, IfUnknown) {
        use Announcement::{Flag, Format};
        use IfUnknown::{Supported, Unsupported};
        match self {
            Feature::RollCalls => (Flag(|hello| hello.answers_roll_calls), Supported),
            Feature::Forwarding => (Flag(|hello| hello.answers_forwarded), Supported),
            Feature::SnapshotReceipts => (Flag(|hello| hello.takes_snapshot_receipts), Unsupported),
            Feature::Tunnels => (Flag(|hello| hello.opens_tunnels), Unsupported),
            Feature::AccessReports => (Format(FORMAT_ANNOTATIONS), Unsupported),
            Feature::UrlTokens => (Format(FORMAT_ANNOTATIONS), Unsupported),
            Feature::LayoutQueries => (Format(FORMAT_SPLITS), Supported),
            Feature::GroupRecords => (Format(FORMAT_INHERITED_TTLS), Unsupported),
        }
    }
}

/// Whether the sender of a hello supports a feature. Pass `None` for a peer that has sent no hello yet.
pub(super) fn supports(hello: Option<&pb::Hello>, feature: Feature) -> bool {
    let (announcement, if_unknown) = feature.rule();
    match (announcement, hello) {
        (Announcement::Flag(is_set), Some(hello)) => is_set(hello),
        (Announcement::Format(format), Some(hello)) if hello.data_format > 0 => hello.data_format >= format,
        _ => if_unknown == IfUnknown::Supported,
    }
}

impl Peer {
    pub(super) fn supports(&self, feature: Feature) -> bool {
        supports(self.last_hello.read().as_ref(), feature)
    }

    pub(super) fn has_sent_hello(&self) -> bool {
        self.last_hello.read().is_some()
    }
}

impl Transport {
    /// Whether a peer supports a feature, according to its last hello. If the feature depends on the data format, the
    /// first call opens a stream to the peer, as [`Transport::data_format`] does.
    pub fn supports(&self, peer: NodeId, feature: Feature) -> bool {
        let peer = match feature.rule() {
            (Announcement::Flag(_), _) => self.0.peer(peer),
            (Announcement::Format(_), _) => Some(self.0.watch(peer)),
        };
        match peer {
            Some(peer) => peer.supports(feature),
            None => supports(None, feature),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Feature::*;
    use super::*;
    use crate::transport::hello::{Identity, hello};

    const ALL: [Feature; 8] = [
        RollCalls,
        Forwarding,
        SnapshotReceipts,
        Tunnels,
        AccessReports,
        UrlTokens,
        LayoutQueries,
        GroupRecords,
    ];

    fn supported(hello: Option<&pb::Hello>) -> Vec<Feature> {
        ALL.into_iter().filter(|feature| supports(hello, *feature)).collect()
    }

    /// A hello without flags.
    fn with_format(data_format: u32) -> pb::Hello {
        pb::Hello { data_format, ..pb::Hello::default() }
    }

    #[test]
    fn this_release_announces_every_feature() {
        let own = hello(&Identity::default(), NodeId(2), pb::Lane::Control);
        assert_eq!(supported(Some(&own)), ALL);
    }

    #[test]
    fn each_feature_has_an_assumption_for_a_peer_that_has_not_reported() {
        assert_eq!(supported(None), [RollCalls, Forwarding, LayoutQueries]);
        assert_eq!(supported(Some(&with_format(0))), [LayoutQueries]);
    }

    #[test]
    fn each_flag_announces_one_feature() {
        let cases = [
            (RollCalls, pb::Hello { answers_roll_calls: true, ..with_format(1) }),
            (Forwarding, pb::Hello { answers_forwarded: true, ..with_format(1) }),
            (SnapshotReceipts, pb::Hello { takes_snapshot_receipts: true, ..with_format(1) }),
            (Tunnels, pb::Hello { opens_tunnels: true, ..with_format(1) }),
        ];
        for (feature, hello) in cases {
            assert_eq!(supported(Some(&hello)), [feature]);
        }
    }

    #[test]
    fn a_data_format_announces_the_features_of_its_release_and_of_earlier_ones() {
        let of_format = |format| supported(Some(&with_format(format)));
        assert!(of_format(5).is_empty());
        assert_eq!(of_format(6), [AccessReports, UrlTokens]);
        assert_eq!(of_format(8), [AccessReports, UrlTokens]);
        assert_eq!(of_format(9), [AccessReports, UrlTokens, LayoutQueries, GroupRecords]);
    }
}
