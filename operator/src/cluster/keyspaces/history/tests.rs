use super::*;
use serde_json::{Value, json};

const DAY: HistoryLimits = HistoryLimits { age_ms: 86_400_000, size_bytes: 1 << 20 };
const OFF: HistoryLimits = HistoryLimits { age_ms: 0, size_bytes: 0 };

fn object(history: &Value) -> DtKvKeyspace {
    let spec = json!({"clusterRef": {"name": "orders"}, "history": history});
    serde_json::from_value(json!({"metadata": {"name": "a"}, "spec": spec})).expect("valid")
}

fn entry(history: HistoryLimits) -> Keyspace {
    Keyspace { number: 1, shards: 1, history: Some(history), ..Keyspace::default() }
}

fn reported(used_bytes: u64, horizon_ms: u64) -> Histories {
    let history = HistoryStatus { limits: Some(DAY), used_bytes, horizon_ms, ..HistoryStatus::default() };
    Histories([(entry(DAY).group_id(0), Some(history))].into())
}

fn report(object: &mut DtKvKeyspace, limits: HistoryLimits, histories: &Histories) {
    let now = Timestamp::from_second(4_200).expect("a time");
    let status = histories.status(object, &entry(limits), true, now);
    object.status.get_or_insert_default().history = status;
}

#[test]
fn only_the_age_off_turns_the_history_off() {
    let mut object = object(&json!({"age": "24h", "size": "1Mi"}));
    let histories = reported(0, 0);
    report(&mut object, DAY, &histories);
    object.spec.history = None;
    assert_eq!((shown(&object).is_some(), parse_spec(&object)), (true, Ok(None)));

    object.spec.history = serde_json::from_value(json!({"age": "off", "size": "1Mi"})).expect("valid");
    assert_eq!(parse_spec(&object), Ok(Some(OFF)));
    report(&mut object, OFF, &histories);
    assert_eq!(shown(&object), None);
}

#[test]
fn a_mistake_in_the_limits_is_refused_and_never_means_off() {
    assert_eq!(parse_spec(&object(&json!({"age": "1d", "size": "1Mi"}))), Ok(Some(DAY)));
    for (age, size) in [("0s", "1Mi"), ("of", "1Mi"), ("1d", "0"), ("1d", "2Gi"), ("1d", "much")] {
        assert!(parse_spec(&object(&json!({"age": age, "size": size}))).is_err(), "{age} {size}");
    }
}

#[test]
fn small_changes_of_the_figures_leave_the_status_as_it_is() {
    let mut object = object(&Value::Null);
    for (used, horizon_ms, usage, horizon) in
        [(1_000, 999_001, "1000", 1_000), (1_024, 1_090_000, "1000", 1_000), (2_048, 1_200_000, "2Ki", 1_200)]
    {
        report(&mut object, DAY, &reported(used, horizon_ms));
        let status = shown(&object).expect("a history");
        assert_eq!(status.usage, format!("1d, {usage} of 1Mi"));
        assert_eq!(status.horizon.as_ref().map(|time| time.0.as_second()), Some(horizon));
    }
}

#[test]
fn a_shard_lags_until_its_newest_leader_has_the_limits() {
    let leader = |term, limits: Option<HistoryLimits>| GroupStatus {
        group_id: entry(DAY).group_id(0),
        of_keyspaces: true,
        role: Role::Leader.into(),
        term,
        history: limits.map(|limits| HistoryStatus { limits: Some(limits), ..HistoryStatus::default() }),
        ..GroupStatus::default()
    };
    let histories = Histories::of(&[leader(2, Some(DAY)), leader(1, None)]);
    let with_quota = Keyspace { quota_bytes: 1 << 20, ..entry(DAY) };
    let unset = Keyspace { history: None, ..entry(DAY) };
    let lags = [entry(DAY), unset, entry(OFF), with_quota].map(|entry| histories.lag_behind(&entry));
    assert_eq!(lags, [false, false, true, true]);
}
