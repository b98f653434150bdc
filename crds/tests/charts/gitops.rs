//! Checks how GitOps tools assess the health of each kind: Flux and Helm with the kstatus library, and Argo CD with the
//! Lua script in `gitops.md`.

use super::tools::find;
use crate::schema::schema;
use dtkv_crds::condition::{self, DEGRADED, READY, RESTORED, STALLED, Status};
use dtkv_crds::definitions;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const GENERATION: i64 = 2;
const CAUSE: &str = "the cause";

/// An object, and the expected verdicts.
struct Case {
    object: Value,
    kstatus: &'static str,
    argo: &'static str,
}

fn status(generation: i64, all: &[(&str, Status)]) -> Value {
    let mut conditions = Vec::new();
    for &(kind, holds) in all {
        let message = if kind == STALLED { CAUSE } else { "" };
        condition::set(
            &mut conditions,
            kind,
            holds,
            "Reason",
            message,
            Some(generation),
            Timestamp::UNIX_EPOCH,
        );
    }
    json!({"observedGeneration": generation, "conditions": conditions})
}

/// Statuses that any kind may have, with the verdicts of kstatus and Argo CD.
fn common_statuses() -> Vec<(Value, &'static str, &'static str)> {
    use Status::{False, True, Unknown};
    let current = |conditions: &[(&str, Status)]| status(GENERATION, conditions);
    vec![
        (current(&[(READY, True)]), "Current", "Healthy"),
        (current(&[(READY, True), (STALLED, False)]), "Current", "Healthy"),
        (current(&[(READY, True), (DEGRADED, True), (RESTORED, False)]), "Current", "Healthy"),
        (current(&[(READY, False), (STALLED, False), (DEGRADED, True)]), "InProgress", "Progressing"),
        (current(&[(READY, Unknown), (STALLED, Unknown)]), "InProgress", "Progressing"),
        (current(&[(READY, False), (STALLED, True)]), "Failed", "Degraded"),
        (current(&[(READY, True), (STALLED, True)]), "Failed", "Degraded"),
        // The user has just changed the specification, perhaps to correct it.
        (status(GENERATION - 1, &[(READY, True), (STALLED, False)]), "InProgress", "Progressing"),
        (status(GENERATION - 1, &[(READY, False), (STALLED, True)]), "InProgress", "Progressing"),
    ]
}

/// A status in the given phase, with the verdicts of kstatus and Argo CD.
fn in_phase(phase: &str) -> (Value, &'static str, &'static str) {
    let (kstatus, argo) = match phase {
        "Completed" | "Stopped" => ("Current", "Healthy"),
        "Failed" => ("Failed", "Degraded"),
        "ProposalReady" => ("InProgress", "Suspended"),
        "Pending" | "Running" => ("InProgress", "Progressing"),
        other => panic!("gitops.md does not cover the phase {other}"),
    };
    let conditions =
        [(READY, Status::from(kstatus == "Current")), (STALLED, Status::from(kstatus == "Failed"))];
    let mut status = status(GENERATION, &conditions);
    status["phase"] = json!(phase);
    (status, kstatus, argo)
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for definition in definitions().expect("definitions") {
        let kind = &definition.value["spec"]["names"]["kind"];
        let of_status = &schema(&definition)["properties"]["status"];
        for field in ["observedGeneration", "conditions"] {
            assert!(of_status["properties"][field].is_object(), "the status of a {kind} lacks {field}");
        }
        let mut statuses = common_statuses();
        // The operator has not seen the object.
        statuses.push((of_status["default"].clone(), "InProgress", "Progressing"));
        let phases = of_status["properties"]["phase"]["enum"].as_array();
        statuses.extend(phases.into_iter().flatten().filter_map(Value::as_str).map(in_phase));
        for (status, kstatus, argo) in statuses {
            let object = json!({
                "apiVersion": "dtkv.dev/v1alpha1",
                "kind": kind,
                "metadata": {"generation": GENERATION},
                "status": status,
            });
            cases.push(Case { object, kstatus, argo });
        }
    }
    cases
}

/// Finds a program. If it is missing, prints why the test is skipped and returns `None`.
fn find_or_skip(program: &str, test: &str) -> Option<PathBuf> {
    let path = find(program);
    if path.is_none() {
        // Write directly: the test harness captures `eprintln!` and hides it for passing tests.
        writeln!(std::io::stderr(), "skipped: {test}: {program} is not installed").expect("written");
    }
    path
}

fn run_kstatus(kstatus: &Path, object: &Value) -> String {
    let mut command = Command::new(kstatus);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("kstatus runs");
    write!(child.stdin.take().expect("a pipe"), "{object}").expect("written");
    let output = child.wait_with_output().expect("kstatus ends");
    assert!(output.status.success(), "{object}");
    String::from_utf8(output.stdout).expect("text").trim().to_owned()
}

#[test]
fn kstatus_reads_every_kind_as_the_page_says() {
    let Some(kstatus) = find_or_skip("kstatus", "the status for Flux (e2e/test --all)") else { return };
    for case in cases() {
        assert_eq!(run_kstatus(&kstatus, &case.object), case.kstatus, "{}", case.object);
    }
}

/// The check for all kinds, read from the page's ConfigMap as Argo CD reads it.
fn health_check() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../operator/docs/gitops.md");
    let page = std::fs::read_to_string(path).expect("the page");
    let block = page.split("```").find(|block| block.contains("health.lua")).expect("a block with the check");
    let config_map: Value = serde_saphyr::from_str(block.trim_start_matches("yaml")).expect("YAML");
    let text = config_map["data"]["resource.customizations"].as_str().expect("customizations");
    let customizations: Value = serde_saphyr::from_str(text).expect("YAML");
    customizations["dtkv.dev/*"]["health.lua"].as_str().expect("the check").to_owned()
}

fn to_lua(value: &Value) -> String {
    let fields: Vec<String> = match value {
        Value::Null => return "nil".to_owned(),
        Value::Array(items) => items.iter().map(to_lua).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(name, it)| format!("[{name:?}] = {}", to_lua(it))).collect()
        }
        plain => return plain.to_string(),
    };
    format!("{{{}}}", fields.join(", "))
}

/// Returns the health and its message. Argo CD withholds most libraries of Lua, so the check gets none.
fn run_check(lua: &Path, check: &str, object: &Value) -> (String, String) {
    let script = format!(
        "local check = assert(loadstring([==[{check}]==]))
         local health = setfenv(check, {{obj = {}, ipairs = ipairs, pairs = pairs}})()
         io.write(health.status, ':', health.message or '')",
        to_lua(object)
    );
    let output = Command::new(lua).args(["-e", &script]).output().expect("Lua runs");
    assert!(output.status.success(), "{object}: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("text");
    let (health, message) = text.split_once(':').expect("two parts");
    (health.to_owned(), message.to_owned())
}

#[test]
fn the_check_for_argo_cd_reads_every_kind_as_the_page_says() {
    let check = health_check();
    let Some(lua) = find_or_skip("lua5.1", "the check for Argo CD") else { return };
    for case in cases() {
        let (health, message) = run_check(&lua, &check, &case.object);
        assert_eq!(health, case.argo, "{}", case.object);
        assert_eq!(message == CAUSE, health == "Degraded", "{}: {message}", case.object);
    }
}
