//! Finds out why a container does not run.

use super::{Cause, quoted};
use dtkv_crds::names;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, PodStatus};

/// Kubernetes forgets earlier restarts of a process that has run for this long.
const STEADY_SECONDS: i64 = 600;
/// Reasons of waiting containers that are reported unchanged.
const WAITING: [&str; 7] = [
    "CreateContainerConfigError",
    "CreateContainerError",
    "RunContainerError",
    "InvalidImageName",
    "ErrImageNeverPull",
    "ImageInspectError",
    "PostStartHookError",
];

/// The problem of the first container that has one, in the order in which they start.
pub fn problem(status: &PodStatus, now: Timestamp) -> Option<Cause> {
    let first = status.init_container_statuses.iter().flatten().map(|container| (container, true));
    let others = status.container_statuses.iter().flatten().map(|container| (container, false));
    first.chain(others).find_map(|(container, may_end)| of(container, may_end, now))
}

fn of(container: &ContainerStatus, may_end: bool, now: Timestamp) -> Option<Cause> {
    let state = container.state.as_ref()?;
    let last = container.last_state.as_ref().and_then(|last| last.terminated.as_ref());
    if let Some(waiting) = &state.waiting {
        let message = waiting.message.as_deref().unwrap_or_default();
        return match waiting.reason.as_deref().unwrap_or_default() {
            "" | "ContainerCreating" | "PodInitializing" => None,
            "ErrImagePull" | "ImagePullBackOff" => Some(no_image(container, message)),
            "CrashLoopBackOff" => last.map(|last| ended(container, last)),
            other => {
                let reason = WAITING.into_iter().find(|known| *known == other).unwrap_or("ContainerWaiting");
                Some(Cause::new(reason, format!("{} cannot start: {}", called(container), quoted(message))))
            }
        };
    }
    if let Some(terminated) = &state.terminated {
        return (!may_end || terminated.exit_code != 0).then(|| ended(container, terminated));
    }
    // A container also runs briefly between two crashes.
    let began = state.running.as_ref()?.started_at.as_ref()?.0.as_second();
    let is_steady = container.ready || now.as_second() >= began + STEADY_SECONDS;
    if is_steady {
        return None;
    }
    last.map(|last| ended(container, last))
}

fn called(container: &ContainerStatus) -> String {
    match container.name.as_str() {
        names::CONTAINER_NODE => "its process".to_owned(),
        other => format!("container {other}"),
    }
}

/// Reports a failed image pull. Kubernetes alternates between `ErrImagePull` and `ImagePullBackOff`, so both are
/// normalized to one message.
fn no_image(container: &ContainerStatus, message: &str) -> Cause {
    let image = &container.image;
    let again = format!("Back-off pulling image \"{image}\"");
    let why = message.strip_prefix(again.as_str()).unwrap_or(message);
    let why = why.trim_start_matches([':', ' ']).trim_start_matches("ErrImagePull: ");
    let why = if why.is_empty() { String::new() } else { format!(": {}", quoted(why)) };
    Cause::new("ImagePullBackOff", format!("cannot pull image {image}{why}"))
}

fn ended(container: &ContainerStatus, how: &ContainerStateTerminated) -> Cause {
    let who = called(container);
    if how.reason.as_deref() == Some("OOMKilled") {
        return Cause::new("OOMKilled", format!("{who} was killed because it reached its memory limit"));
    }
    let words = last_log_message(how.message.as_deref().unwrap_or_default());
    let words = if words.is_empty() { words } else { format!(": {words}") };
    Cause::new("CrashLoopBackOff", format!("{who} keeps exiting with code {}{words}", how.exit_code))
}

/// The last message of a log, without its time. Indented lines belong to the line before them.
fn last_log_message(log: &str) -> String {
    let is_said = |line: &&str| !line.trim().is_empty() && !line.starts_with("note: run with");
    let lines: Vec<&str> = log.lines().filter(is_said).collect();
    let begin = lines.iter().rposition(|line| !line.starts_with([' ', '\t'])).unwrap_or(0);
    let message = lines[begin..].join(" ");
    match message.split_once(' ') {
        Some((time, rest)) if time.parse::<Timestamp>().is_ok() => quoted(rest),
        _ => quoted(&message),
    }
}
