//! Memory limits that are too low, and OOM kills.

use super::*;
use dtkv_operator_decide::footprint::Footprint;
use k8s_openapi::api::events::v1::Event;
use serde_json::json;

fn limit_of_new_pod(server: &Server) -> String {
    let pod = json!(server.get::<Pod>("orders-1").expect("a pod"));
    pod["spec"]["containers"][0]["resources"]["limits"]["memory"].as_str().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn a_limit_below_the_data_is_held_back_even_for_a_pod_that_is_made_again() {
    let (server, context) = made().await;
    let limit_after = async |limit: &str, context: &Arc<Context>| {
        edit(&server, |spec| spec.resources.limits = quantities("memory", limit));
        server.remove::<Pod>("orders-1");
        once(context).await.expect("a reconcile");
        limit_of_new_pod(&server)
    };
    assert_eq!(limit_after("2Gi", &context).await, "2Gi");
    let footprint = Footprint { used: 715 << 20, data: 600 << 20, limit: Some(2 << 30) };
    context.remember("c-uid", |remembered| remembered.footprints = Some([(2, footprint)].into()));
    assert_eq!(limit_after("512Mi", &context).await, "2Gi");
    let (status, _, message) = condition_of(&server, condition::VALID);
    assert!(status == "False" && message.contains("resources.limits.memory to at least 832Mi"), "{message}");
    assert_eq!(limit_after("512Mi", &context).await, "2Gi", "it remembers a node that is silent");
    assert_eq!(limit_after("1Gi", &context).await, "1Gi");
    let next_operator = super::context(server.client());
    assert_eq!(limit_after("512Mi", &next_operator).await, "1Gi", "it has not asked the nodes yet");
}

#[tokio::test]
async fn every_kill_is_reported_once_although_the_pod_runs_again() {
    let (server, context) = made().await;
    let reported = || {
        let status = server.get::<DtKvNode>("orders-2").expect("a node").status.expect("a status");
        condition::get(&status.conditions, condition::OOM_KILLED).cloned()
    };
    assert_eq!(reported(), None);
    for at in ["2026-01-01T00:00:00Z", "2026-01-01T00:00:30Z"] {
        let mut pod: Pod = server.get("orders-2").expect("a pod");
        let container = json!({"name": "node", "ready": true, "restartCount": 1, "image": "", "imageID": "",
            "state": {"running": {}},
            "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled", "finishedAt": at}}});
        pod.status = serde_json::from_value(json!({"containerStatuses": [container]})).expect("a status");
        server.put(&pod);
        often(&context).await;
        let kill = reported().expect("a condition");
        assert!(kill.status == "True" && kill.message.contains(at), "{kill:?}");
    }
    let events = server.names::<Event>().into_iter().filter_map(|name| server.get::<Event>(&name));
    assert_eq!(events.filter(|event| event.reason.as_deref() == Some("OOMKilled")).count(), 2);
    server.remove::<Pod>("orders-2");
    often(&context).await;
    assert_eq!(reported().expect("the record stays").status, "False");
}
