//! Version gating for rolling upgrades: moves this node on to the newest data format that all nodes of its cluster
//! know. Until then, an upgrade can be rolled back.
//!
//! Each node decides for itself, so a peer may switch first. A node then switches too before it stores anything of the
//! new format. Otherwise an earlier release could open its directory, or get such entries from it, and apply them by
//! its own rules.

use crate::store::{Inner, Store};
use dtkv_contract::packed::single_ops;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::disk_format::{FORMAT_ANNOTATIONS, FORMAT_EMPTY_VALUES, FORMAT_VERSION};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use std::sync::Weak;
use std::time::Duration;

/// A running node reports its format within this time.
const REPORT_TIME_MAX: Duration = Duration::from_secs(3);
/// How often a new node checks whether its peers have reported their formats.
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs until the node writes the newest format.
pub(super) async fn run(store: Weak<Inner>) {
    let Some(interval) = store.upgrade().map(|inner| inner.options.roll_call.interval) else { return };
    loop {
        tokio::time::sleep(interval).await;
        let Some(inner) = store.upgrade() else { return };
        let store = Store(inner);
        let own = store.0.engine.format();
        if own >= FORMAT_VERSION {
            return;
        }
        let known = store.format_known_to_all().await;
        if known > own
            && let Ok(Err(failure)) =
                dtkv_host::thread::spawn_blocking(move || store.reach_format(known)).await
        {
            tracing::warn!("{failure}; trying again");
        }
    }
}

/// The newest format that the entries of a message name.
pub(super) fn of_message(message: &pb::Message) -> u32 {
    let Some(pb::message::Body::Append(append)) = &message.body else { return 0 };
    let formats = append.entries.iter().map(|entry| match &entry.payload {
        Some(pb::entry::Payload::Commands(commands)) => commands.format,
        _ => 0,
    });
    formats.max().unwrap_or(0)
}

impl Store {
    /// Writes at least this format from now on. If that is a change, which happens once in an upgrade, it waits for the disk.
    pub(super) fn reach_format(&self, format: u32) -> Result<(), Failure> {
        if format <= self.0.engine.format() {
            return Ok(());
        }
        if format > FORMAT_VERSION {
            let message = format!("{} does not know data format {format}; upgrade it", self.node_id());
            return Err(Failure::precondition(message));
        }
        self.0.transport.set_own_format(format);
        let upgraded = self.0.engine.upgrade_format(format);
        upgraded.map_err(|error| Failure::internal(format!("cannot change to data format {format}: {error}")))
    }

    /// Like `reach_format`, but fails unless all nodes know that format.
    pub(super) async fn reach_format_with_all(&self, needed: u32) -> Result<(), Failure> {
        if needed > self.0.engine.format() && needed > self.format_known_to_all().await {
            let message =
                format!("not every node has confirmed data format {needed}; start and upgrade all nodes");
            return Err(Failure::new(Reason::GroupNotReady, message));
        }
        self.reach_format(needed)
    }

    /// Moves a new node on to the format of its cluster before it creates a group. A data directory begins in the oldest
    /// format, in which the first writes would lose the labels of their owners.
    pub(super) async fn leave_first_format(&self) -> Result<(), Failure> {
        if self.0.engine.format() >= FORMAT_ANNOTATIONS {
            return Ok(());
        }
        let mut known = self.format_known_to_all().await;
        while known == 0 && !self.is_report_overdue() {
            tokio::time::sleep(REPORT_POLL_INTERVAL).await;
            known = self.format_known_to_all().await;
        }
        let store = self.clone();
        let reached = dtkv_host::thread::spawn_blocking(move || store.reach_format(known)).await;
        reached
            .map_err(|error| Failure::internal(format!("cannot change to data format {known}: {error}")))?
    }

    /// The data format that this node writes.
    pub fn data_format(&self) -> u32 {
        self.0.engine.format()
    }

    /// Checks that every node can apply these well-formed writes.
    ///
    /// # Errors
    /// `PRECONDITION` if a node runs a release that cannot, or does not report its release.
    /// `GROUP_NOT_READY` in the first moments of a cluster.
    pub fn check_format(&self, ops: &[u8]) -> Result<(), Failure> {
        if self.0.engine.format() >= FORMAT_EMPTY_VALUES || !single_ops(ops).any(|op| op.uses_empty_value()) {
            return Ok(());
        }
        let rule = format!("empty values need data format {FORMAT_EMPTY_VALUES}");
        let is_earlier =
            |node: &NodeId| (1..FORMAT_EMPTY_VALUES).contains(&self.0.transport.data_format(*node));
        Err(match self.other_nodes().find(is_earlier) {
            Some(node) => Failure::precondition(format!(
                "{rule}, which {node} does not know; upgrade all nodes to 0.23.0 or later"
            )),
            None => Failure::new(
                if self.misses_format() { Reason::Precondition } else { Reason::GroupNotReady },
                format!("{rule}, which not every node has confirmed yet; start all nodes, and try again"),
            ),
        })
    }

    /// Whether a node has not reported its format, and is not just starting. A client that kept retrying would delay its
    /// other writes to the group, renewals among them.
    fn misses_format(&self) -> bool {
        self.is_report_overdue() && self.other_nodes().any(|node| self.0.transport.data_format(node) == 0)
    }

    fn is_report_overdue(&self) -> bool {
        self.0.format_needed_at.get_or_init(dtkv_node_base::clock::now).elapsed() > REPORT_TIME_MAX
    }

    pub(super) fn other_nodes(&self) -> impl Iterator<Item = NodeId> {
        let nodes = self.0.transport.book().list().into_iter().filter(|entry| !entry.tombstone);
        nodes.map(|entry| entry.node).filter(|node| *node != self.node_id())
    }

    pub(super) async fn format_known_to_all(&self) -> u32 {
        // A node that is joining has its cluster id before it knows the other nodes.
        let _changing = self.0.changing.lock().await;
        // Ask all nodes, without stopping early, because the first query opens the connection to a node.
        let known =
            self.other_nodes().map(|node| self.0.transport.data_format(node)).fold(FORMAT_VERSION, u32::min);
        // A node that has joined while another is down cannot ask that one. But a peer that already writes a format has
        // asked all nodes.
        let written = self.other_nodes().map(|node| self.0.transport.written_format(node)).fold(0, u32::max);
        if self.cluster_id().is_empty() { 0 } else { known.max(written.min(FORMAT_VERSION)) }
    }
}
