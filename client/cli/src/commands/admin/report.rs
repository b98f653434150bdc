//! The output of the administrative commands.

use crate::output::{Report, age, count, size, table};
pub use dtkv_cli::report::Confirmation;
use dtkv_client::admin::InitReport;
use dtkv_client::placement::GroupPlacement;
use dtkv_client::v1::LimitsResponse;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

/// The output of `cluster init`.
pub struct InitTable<'a>(pub &'a InitReport);

impl Serialize for InitTable<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let group = |group: &GroupPlacement| {
            let GroupPlacement { group_id, members, preferred_leader } = group;
            json!({ "group_id": group_id, "members": members, "leader": preferred_leader })
        };
        let groups: Vec<Value> = self.0.layout.groups.iter().map(group).collect();
        json!({ "cluster_id": self.0.cluster_id, "created": self.0.created, "groups": groups }).serialize(to)
    }
}

impl Report for InitTable<'_> {
    fn text(&self) -> String {
        let groups = &self.0.layout.groups;
        let what = if self.0.created { "is ready" } else { "was already ready" };
        format!("cluster {} {what}, with {}\n", self.0.cluster_id, count(groups.len(), "group"))
    }
}

/// The output of `limits`.
pub struct Limits([(&'static str, u64); 23]);

impl Limits {
    /// Takes the lowest value of each limit over all nodes, so that every node accepts it. Older nodes return 0 for
    /// limits that they do not know.
    pub fn lowest(nodes: &[LimitsResponse]) -> Limits {
        let mut lowest = Limits::rows(&LimitsResponse::default());
        for limits in nodes {
            for ((_, low), (_, limit)) in lowest.iter_mut().zip(Limits::rows(limits)) {
                if limit > 0 && (*low == 0 || limit < *low) {
                    *low = limit;
                }
            }
        }
        Limits(lowest)
    }

    fn rows(limits: &LimitsResponse) -> [(&'static str, u64); 23] {
        [
            ("key_bytes_max", limits.key_bytes_max.into()),
            ("value_bytes_max", limits.value_bytes_max.into()),
            ("batch_items_max", limits.batch_items_max.into()),
            ("batch_bytes_max", limits.batch_bytes_max.into()),
            ("list_bytes_max", limits.list_bytes_max.into()),
            ("frame_ops_max", limits.frame_ops_max.into()),
            ("frame_bytes_max", limits.frame_bytes_max.into()),
            ("request_bytes_max", limits.request_bytes_max.into()),
            ("inflight_bytes_max", limits.inflight_bytes_max.into()),
            ("streams_per_connection_max", limits.streams_per_connection_max.into()),
            ("request_timeout_ms", limits.request_timeout_ms.into()),
            ("answer_bytes_max", limits.answer_bytes_max.into()),
            ("sessions_max", limits.sessions_max.into()),
            ("session_answers_max", limits.session_answers_max.into()),
            ("session_bytes_max", limits.session_bytes_max.into()),
            ("sessions_bytes_max", limits.sessions_bytes_max.into()),
            ("session_idle_ms", limits.session_idle_ms.into()),
            ("ttl_ms_max", limits.ttl_ms_max),
            ("lock_key_bytes_max", limits.lock_key_bytes_max.into()),
            ("watches_per_stream_max", limits.watches_per_stream_max.into()),
            ("watches_max", limits.watches_max.into()),
            ("watch_window_bytes", limits.watch_window_bytes),
            ("watch_history_bytes_max", limits.watch_history_bytes_max),
        ]
    }
}

impl Serialize for Limits {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.0)
    }
}

impl Report for Limits {
    fn text(&self) -> String {
        let row = |(name, value): (&str, u64)| {
            let readable = match name {
                name if name.contains("bytes") => size(value),
                name if name.ends_with("_ms") => age(value),
                _ => String::new(),
            };
            [name.to_string(), value.to_string(), readable]
        };
        table(&["LIMIT", "VALUE", ""], &[1], self.0.map(row))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Layout;
    use crate::output::{nodes, render};

    #[test]
    fn limits_are_readable_for_people_and_programs() {
        let of = |key_bytes_max, request_timeout_ms| LimitsResponse {
            key_bytes_max,
            request_timeout_ms,
            ..LimitsResponse::default()
        };
        let limits = Limits::lowest(&[of(8192, 7000), of(9000, 5000), of(0, 6000)]);
        let text = limits.text();
        assert!(text.contains("key_bytes_max                8192  8.0 KiB\n"), "{text}");
        assert!(text.contains("request_timeout_ms           5000  5 s\n"), "{text}");
        let json: Value = serde_json::from_str(&render(&limits, Layout::Json)).unwrap();
        assert_eq!(json["key_bytes_max"], 8192);
    }

    #[test]
    fn outcomes_are_a_sentence_or_an_object() {
        let outcome = Confirmation::new(format!("ready on {}", nodes(&[1, 2])), json!({ "members": [1, 2] }));
        assert_eq!(outcome.text(), "ready on n1 n2\n");
        assert!(render(&outcome, Layout::Json).contains("\"members\""));
    }
}
