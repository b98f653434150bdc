//! Supervises the background tasks of one node, so that none dies unnoticed.
//!
//! A loop that has died leaves a node that passes its probes but no longer does its work. Restarting only the loop is not
//! safe, because a panic may have left shared state half changed. So the node stops, and its next start reads the disk.

use crate::clock;
use crate::failure::Failure;
use crate::telemetry::registered;
use dtkv_host::thread::Thread;
use futures::FutureExt;
use prometheus::{IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};
use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tokio::sync::watch;

/// The supervisor of one node. Nobody watches the default one, which is for parts that run alone in tests.
#[derive(Clone)]
pub struct Supervisor(Arc<Shared>);

struct Shared {
    first_failure: watch::Sender<Option<TaskFailure>>,
    last_success: IntGaugeVec,
    failures: IntCounterVec,
}

/// The blast radius of a failure that the node survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One replica stops.
    Replica,
    /// One request, stream or connection fails.
    Request,
    /// One reload of files fails, and the previous ones stay in force.
    Reload,
}

impl Scope {
    fn label(self) -> &'static str {
        match self {
            Scope::Replica => "replica",
            Scope::Request => "request",
            Scope::Reload => "reload",
        }
    }
}

/// The death of a task that the node needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskFailure {
    /// The name of the task.
    pub task: &'static str,
    /// The message of its panic; None if it returned.
    pub panic: Option<String>,
}

impl fmt::Display for TaskFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.panic {
            Some(message) => write!(f, "the background task {} panicked: {message}", self.task),
            None => write!(f, "the background task {} ended unexpectedly", self.task),
        }
    }
}

/// The handle with which a loop reports its rounds. The default one reports to nobody.
#[derive(Clone, Debug, Default)]
pub struct Task(Option<IntGauge>);

impl Task {
    /// Records that a round has succeeded.
    pub fn succeeded(&self) {
        if let Some(last_success) = &self.0 {
            last_success.set(clock::wall_seconds() as i64);
        }
    }
}

impl Supervisor {
    /// Creates a supervisor whose metrics are in `registry`.
    pub fn register(registry: &Registry) -> Supervisor {
        let last_success = Opts::new(
            "dtkv_task_last_success_timestamp_seconds",
            "When a background task last completed a round, or else started. Some tasks run only when they have work.",
        );
        let failures = Opts::new(
            "dtkv_task_failures_total",
            "Internal failures, such as panics, that stopped only one replica, one request or one reload of files.",
        );
        let supervisor = Supervisor(Arc::new(Shared {
            first_failure: watch::Sender::new(None),
            last_success: registered(registry, IntGaugeVec::new(last_success, &["task"])),
            failures: registered(registry, IntCounterVec::new(failures, &["scope"])),
        }));
        // A series that begins at 1 shows no increase.
        for scope in [Scope::Replica, Scope::Request, Scope::Reload] {
            supervisor.0.failures.with_label_values(&[scope.label()]);
        }
        supervisor
    }

    /// Wraps a loop that must run as long as the node: if it panics or returns, the node stops. The caller spawns the
    /// result, and may abort it.
    pub fn run<F: Future, S: FnOnce(Task) -> F>(
        &self,
        name: &'static str,
        start: S,
    ) -> impl Future<Output = ()> + use<F, S> {
        let supervisor = self.clone();
        let work = catch_panic(start(self.task(name)));
        async move { supervisor.fail(name, work.await.err()) }
    }

    /// Wraps a task that may return, such as the link to one peer: only its panic stops the node.
    pub fn guard<F: Future>(&self, name: &'static str, work: F) -> impl Future<Output = ()> + use<F> {
        let supervisor = self.clone();
        let work = catch_panic(work);
        async move {
            if let Err(panic) = work.await {
                supervisor.fail(name, Some(panic));
            }
        }
    }

    /// Like [`Supervisor::run`], for a loop that blocks, on a thread of this name.
    pub fn spawn_thread(&self, name: &'static str, work: impl FnOnce(Task) + Send + 'static) -> Thread {
        let supervisor = self.clone();
        let task = self.task(name);
        Thread::spawn(name, move || match catch_unwind(AssertUnwindSafe(|| work(task))) {
            Ok(()) => supervisor.fail(name, None),
            Err(panic) => {
                supervisor.fail(name, Some(message_of(&*panic)));
                // A join reports the panic too, and the simulation kills its threads by unwinding them.
                std::panic::resume_unwind(panic)
            }
        })
    }

    /// Wraps the work for one request, so that a panic fails only that.
    pub fn contain<F: Future>(&self, work: F) -> impl Future<Output = Result<F::Output, Failure>> + use<F> {
        let supervisor = self.clone();
        catch_panic(work).map(move |outcome| outcome.map_err(|_| supervisor.fail_request()))
    }

    /// Counts the panic of a request, and returns its failure. A write may already be in the log by then. The message of
    /// the panic stays in the node's log, because it may show the data of others.
    pub fn fail_request(&self) -> Failure {
        self.count(Scope::Request);
        Failure::internal("the request hit a bug in this node; report it with the node's log").unknown()
    }

    /// Counts a failure that the node survives.
    pub fn count(&self, scope: Scope) {
        self.0.failures.with_label_values(&[scope.label()]).inc();
    }

    /// Waits for the first task to die. Loops also return when their part shuts down, so ask only until then.
    pub async fn failure(&self) -> TaskFailure {
        let mut changes = self.0.first_failure.subscribe();
        loop {
            if let Some(failure) = changes.borrow_and_update().clone() {
                return failure;
            }
            changes.changed().await.expect("the supervisor keeps the sender alive");
        }
    }

    fn task(&self, name: &'static str) -> Task {
        let task = Task(Some(self.0.last_success.with_label_values(&[name])));
        task.succeeded();
        task
    }

    fn fail(&self, task: &'static str, panic: Option<String>) {
        self.0.first_failure.send_modify(|first| _ = first.get_or_insert(TaskFailure { task, panic }));
    }
}

impl Default for Supervisor {
    fn default() -> Supervisor {
        Supervisor::register(&Registry::new())
    }
}

impl fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Supervisor")
    }
}

/// Runs a future, and turns its panic into an error with the message.
pub fn catch_panic<F: Future>(work: F) -> impl Future<Output = Result<F::Output, String>> {
    // Not an async function, which would double the size of the future.
    AssertUnwindSafe(work).catch_unwind().map(|outcome| outcome.map_err(|panic| message_of(&*panic)))
}

/// Like [`catch_panic`], for a function.
///
/// # Errors
/// The message of its panic.
pub fn catch_panic_in<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| message_of(&*panic))
}

fn message_of(panic: &(dyn Any + Send)) -> String {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
    message.unwrap_or("no message").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure_of(supervisor: &Supervisor) -> Option<String> {
        supervisor.0.first_failure.borrow().as_ref().map(TaskFailure::to_string)
    }

    #[tokio::test]
    async fn the_first_panic_is_reported_to_its_own_node_only() {
        let own = Supervisor::default();
        let other = Supervisor::default();
        tokio::spawn(own.run("first", async |_| panic!("a test wants {}", 1)));
        let expected = TaskFailure { task: "first", panic: Some("a test wants 1".into()) };
        assert_eq!(own.failure().await, expected);
        own.run("second", async |_| ()).await;
        assert_eq!(own.failure().await, expected);
        assert_eq!(failure_of(&other), None);
    }

    #[tokio::test]
    async fn a_loop_must_not_return_but_may_be_aborted() {
        let supervisor = Supervisor::default();
        let aborted = tokio::spawn(supervisor.run("aborted", |_| std::future::pending::<()>()));
        tokio::task::yield_now().await;
        aborted.abort();
        assert!(aborted.await.is_err());
        assert_eq!(failure_of(&supervisor), None);
        supervisor.run("short", async |_| ()).await;
        assert_eq!(failure_of(&supervisor).unwrap(), "the background task short ended unexpectedly");
    }

    #[tokio::test]
    async fn a_guarded_task_may_return_but_not_panic() {
        let supervisor = Supervisor::default();
        supervisor.guard("link", async {}).await;
        assert_eq!(failure_of(&supervisor), None);
        supervisor.guard("link", async { panic!("a test wants it") }).await;
        assert_eq!(failure_of(&supervisor).unwrap(), "the background task link panicked: a test wants it");
    }

    #[tokio::test]
    async fn a_request_fails_alone_with_an_unknown_outcome() {
        let supervisor = Supervisor::default();
        assert_eq!(supervisor.contain(async { 1 }).await, Ok(1));
        let failed: Result<(), _> = supervisor.contain(async { panic!("a test wants it") }).await;
        assert!(failed.unwrap_err().outcome_unknown);
        assert_eq!(supervisor.0.failures.with_label_values(&["request"]).get(), 1);
        assert_eq!(failure_of(&supervisor), None);
    }

    #[test]
    fn threads_are_supervised_too() {
        let supervisor = Supervisor::default();
        assert!(!supervisor.spawn_thread("flush", |_| panic!("a test wants it")).join());
        assert_eq!(failure_of(&supervisor).unwrap(), "the background task flush panicked: a test wants it");
    }

    #[test]
    fn a_success_is_recorded_under_the_name_of_its_task() {
        let supervisor = Supervisor::default();
        let task = supervisor.task("sweep");
        let gauge = supervisor.0.last_success.with_label_values(&["sweep"]);
        gauge.set(0);
        let before = clock::wall_seconds() as i64;
        task.succeeded();
        assert!(gauge.get() >= before);
    }
}
