use super::*;
use serde_json::{Value, json};

const SCHEDULED: &str = "2026-01-01T00:00:00Z";

fn after(seconds: i64) -> Timestamp {
    let scheduled: Timestamp = SCHEDULED.parse().expect("a time");
    Timestamp::from_second(scheduled.as_second() + seconds).expect("in range")
}

fn pod(status: Value) -> Pod {
    serde_json::from_value(json!({"metadata": {"name": "orders-1"}, "status": status})).expect("a pod")
}

/// A scheduled pod with a container in this state.
fn with(name: &str, state: Value, last: Value) -> Pod {
    let scheduled = json!({"type": "PodScheduled", "status": "True", "lastTransitionTime": SCHEDULED});
    let container = json!({"name": name, "image": "store:1", "imageID": "", "ready": false, "restartCount": 0,
        "state": state, "lastState": last});
    pod(json!({"phase": "Pending", "conditions": [scheduled], "containerStatuses": [container]}))
}

fn waiting(reason: &str, message: &str) -> Value {
    json!({"waiting": {"reason": reason, "message": message}})
}

fn ended(reason: &str, code: i32, message: &str) -> Value {
    json!({"terminated": {"reason": reason, "exitCode": code, "message": message}})
}

fn said(pod: &Pod, now: Timestamp) -> String {
    of_pod(pod, None, now).map_or("nothing".to_owned(), |it| format!("{}: {}", it.reason, it.message))
}

#[test]
fn a_pod_without_a_machine_has_the_schedulers_words() {
    let message = "0/3 nodes are available: 3 Insufficient cpu. no new claims to deallocate, preemption: 0/3 nodes \
                   are available: 3 Preemption is not helpful for scheduling.";
    let unscheduled = |message: &str| {
        let scheduled =
            json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message});
        pod(json!({"phase": "Pending", "conditions": [scheduled]}))
    };
    let expected = "Unschedulable: 0/3 nodes are available: 3 Insufficient cpu";
    assert_eq!(said(&unscheduled(message), after(0)), expected);

    let claim = json!({"metadata": {"name": "data-orders-1"}, "spec": {"storageClassName": "nope"},
        "status": {"phase": "Pending"}});
    let claim: PersistentVolumeClaim = serde_json::from_value(claim).expect("a claim");
    let with_claim =
        |message| of_pod(&unscheduled(message), Some(&claim), after(0)).expect("a problem").message;
    assert_eq!(
        with_claim("pod has unbound immediate PersistentVolumeClaims."),
        "pod has unbound immediate PersistentVolumeClaims; volume claim data-orders-1 of class nope is pending"
    );
    // The claim is pending until the pod has a machine, so it is not the cause.
    assert!(!with_claim(message).contains("claim"));
}

#[test]
fn an_image_that_cannot_be_pulled_is_one_problem_in_both_of_its_phases() {
    let cause = "rpc error: not found";
    let first = with("node", waiting("ErrImagePull", cause), json!({}));
    let message = format!("Back-off pulling image \"store:1\": ErrImagePull: {cause}");
    let second = with("node", waiting("ImagePullBackOff", &message), json!({}));
    assert_eq!(said(&first, after(0)), "ImagePullBackOff: cannot pull image store:1: rpc error: not found");
    assert_eq!(said(&first, after(0)), said(&second, after(9)));
    let older = with("node", waiting("ImagePullBackOff", "Back-off pulling image \"store:1\""), json!({}));
    assert_eq!(said(&older, after(0)), "ImagePullBackOff: cannot pull image store:1");
}

#[test]
fn a_process_that_keeps_ending_is_one_problem_whatever_it_does_at_the_moment() {
    let log = "2026-01-01T00:00:01.5Z  INFO begins\ndtkv-node: the configuration has 1 fault:\n  \
               log.level = \"much\" (dtkv.toml): no level\n\n";
    let last = ended("Error", 1, log);
    let expected = "CrashLoopBackOff: its process keeps exiting with code 1: dtkv-node: the configuration has \
                    1 fault: log.level = \"much\" (dtkv.toml): no level";
    let running = json!({"running": {"startedAt": SCHEDULED}});
    for pod in [
        with("node", waiting("CrashLoopBackOff", "back-off 40s restarting failed container"), last.clone()),
        with("node", last.clone(), json!({})),
        with("node", running.clone(), last.clone()),
    ] {
        assert_eq!(said(&pod, after(5)), expected);
    }
    assert_eq!(said(&with("node", running, last), after(600)), "nothing");
    let log = "2026-01-01T00:00:01.5Z ERROR no space left on device";
    let pod = with("shipper", ended("Error", 2, log), json!({}));
    let expected =
        "CrashLoopBackOff: container shipper keeps exiting with code 2: ERROR no space left on device";
    assert_eq!(said(&pod, after(0)), expected);
}

#[test]
fn other_problems_have_their_reasons() {
    let killed = with("node", waiting("CrashLoopBackOff", ""), ended("OOMKilled", 137, ""));
    assert!(said(&killed, after(0)).starts_with("OOMKilled: its process was killed because"));
    let config = with("node", waiting("CreateContainerConfigError", "secret \"x\" not found"), json!({}));
    assert_eq!(
        said(&config, after(0)),
        "CreateContainerConfigError: its process cannot start: secret \"x\" not found"
    );
    let evicted = pod(json!({"phase": "Failed", "reason": "Evicted", "message": "low on\n memory"}));
    assert_eq!(said(&evicted, after(0)), "Evicted: low on memory");
}

#[test]
fn a_first_container_may_end_and_must_not_fail() {
    let init = |code| {
        let state = ended("", code, "no route");
        json!({"phase": "Pending", "initContainerStatuses": [{"name": "first", "image": "", "imageID": "",
            "ready": code == 0, "restartCount": 0, "state": state}]})
    };
    assert_eq!(said(&pod(init(0)), after(0)), "nothing");
    assert!(said(&pod(init(3)), after(0)).contains("container first keeps exiting with code 3: no route"));
}

#[test]
fn a_pod_may_take_a_minute_to_be_set_up() {
    let pod = with("node", waiting("ContainerCreating", ""), json!({}));
    assert_eq!(said(&pod, after(59)), "nothing");
    assert!(said(&pod, after(60)).contains("kubectl describe pod orders-1"));
}

#[test]
fn a_ready_pod_has_none_and_long_words_are_cut() {
    let mut ready = with("node", json!({"running": {"startedAt": SCHEDULED}}), ended("Error", 1, "x"));
    let status = ready.status.as_mut().expect("a status");
    let condition = json!({"type": "Ready", "status": "True"});
    status.conditions.get_or_insert_default().push(serde_json::from_value(condition).expect("a condition"));
    assert_eq!(said(&ready, after(0)), "nothing");
    assert!(quoted(&"é".repeat(1_000)).len() <= QUOTED_MAX + '…'.len_utf8());
}
