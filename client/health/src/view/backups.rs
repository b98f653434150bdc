//! The backups of a cluster, as its nodes report them.

use dtkv_contract::v1;
use dtkv_text::text;

/// Merges the backup histories of these nodes. A node that was down or has joined later has an older one.
pub fn backup_history<'a>(nodes: impl IntoIterator<Item = &'a v1::IdentityResponse>) -> v1::BackupHistory {
    let known = nodes.into_iter().filter_map(|node| node.backups.clone());
    known.fold(v1::BackupHistory::default(), |a, b| {
        let (newest_at_ms, newest_id) = (a.newest_at_ms, a.newest_id).max((b.newest_at_ms, b.newest_id));
        let restored_at_ms = a.restored_at_ms.max(b.restored_at_ms);
        let restored_from = a.restored_from.max(b.restored_from);
        v1::BackupHistory { newest_id, newest_at_ms, restored_at_ms, restored_from }
    })
}

/// The backups of a cluster, as a status shows them. Times are in ms since the Unix epoch; 0 means never.
#[derive(Clone, Debug, Default, serde::Serialize)]
#[non_exhaustive]
pub struct BackupsView {
    /// When the newest backup of all groups began.
    pub newest_at_ms: u64,
    /// When a backup was last restored.
    pub restored_at_ms: u64,
    /// Both times as text, for people.
    pub text: String,
}

impl BackupsView {
    /// Builds the view from the reports of these nodes. Ages in the text are relative to `now_ms`.
    pub fn new<'a>(nodes: impl IntoIterator<Item = &'a v1::IdentityResponse>, now_ms: u64) -> BackupsView {
        let history = backup_history(nodes);
        let text = text::backups(&history, now_ms);
        BackupsView { newest_at_ms: history.newest_at_ms, restored_at_ms: history.restored_at_ms, text }
    }
}
