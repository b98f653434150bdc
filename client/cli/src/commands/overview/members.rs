//! The output of `group members`.

use super::report::warning_lines;
use crate::output::{Report, age, size, table};
use dtkv_client::admin::{GroupInfo, GroupView, ReplicaView};
use dtkv_client::text::integrity;
use dtkv_client::v1::GroupStatus;
use serde::Serialize;

/// The library's view of a group, plus the fields that its released structs lack.
#[derive(Serialize)]
pub struct MembersTable {
    #[serde(flatten)]
    pub group: GroupView,
    /// The states of the replicas that have answered.
    states: Vec<State>,
}

#[derive(Serialize)]
struct State {
    node_id: u64,
    /// Nodes of the tree, without the root.
    keys: u64,
    integrity: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    integrity_detail: String,
    /// The index at which the replica last agreed with a majority, or 0 if it never has.
    compared_index: u64,
}

impl From<GroupInfo> for MembersTable {
    fn from(info: GroupInfo) -> MembersTable {
        let state = |status: &GroupStatus| State {
            node_id: status.node_id,
            keys: status.tree_nodes.saturating_sub(1),
            integrity: integrity(status.integrity()),
            integrity_detail: status.integrity_detail.clone(),
            compared_index: status.compared_index,
        };
        MembersTable { states: info.replicas.iter().map(state).collect(), group: info.into() }
    }
}

impl Report for MembersTable {
    fn text(&self) -> String {
        let row = |replica: &ReplicaView| {
            let state = self.states.iter().find(|state| state.node_id == replica.node_id);
            let known = |text: &dyn Fn(&State) -> String| state.map_or("-".to_string(), text);
            [
                format!("n{}", replica.node_id),
                replica.member.to_string(),
                replica.role.to_string(),
                known(&|_| replica.applied_index.to_string()),
                known(&|_| replica.lag_entries.to_string()),
                last_contact(replica),
                known(&|_| size(replica.log_bytes)),
                known(&|_| size(replica.history_bytes)),
                known(&|_| if replica.ready { "yes" } else { "no" }.to_string()),
                known(&|state| state.keys.to_string()),
                known(&|state| state.compared_index.to_string()),
                known(&|state| state.integrity.to_string()),
            ]
        };
        #[rustfmt::skip]
        let header = [
            "NODE", "MEMBER", "ROLE", "APPLIED", "LAG", "LAST CONTACT", "LOG", "HISTORY", "READY", "KEYS", "COMPARED",
            "INTEGRITY",
        ];
        let group = &self.group;
        let rows = table(&header, &[3, 4, 5, 6, 7, 9, 10], group.replicas.iter().map(row));
        let line =
            format!("group {}, term {}, config index {}\n", group.group_id, group.term, group.config_index);
        line + &rows + &warning_lines(&group.warnings)
    }
}

fn last_contact(replica: &ReplicaView) -> String {
    match replica.last_contact_ms {
        Some(_) if replica.parked => "parked".into(),
        Some(ms) => age(ms),
        None => "-".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{healthy, info_of};
    use super::*;
    use dtkv_client::v1::Integrity;

    #[test]
    fn members_show_their_progress() {
        let mut replicas = healthy();
        replicas[0].set_integrity(Integrity::Sound);
        replicas[0].compared_index = 90;
        replicas[1].applied_index = 100;
        replicas[1].parked = true;
        replicas.pop();
        let wanted = "\
group 1, term 3, config index 5
NODE  MEMBER  ROLE         APPLIED  LAG  LAST CONTACT      LOG  HISTORY  READY  KEYS  COMPARED  INTEGRITY
n1    voter   leader           120    0          0 ms  4.0 KiB  1.0 KiB  yes       9        90  sound
n2    voter   follower         100   20        parked  4.0 KiB  1.0 KiB  yes       9         0  unchecked
n3    voter   unreachable        -    -             -        -        -  -         -         -  -

1 warning:
  n3 does not answer
";
        assert_eq!(MembersTable::from(info_of(replicas)).text(), wanted);
    }
}
