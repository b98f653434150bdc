//! A simulated process: a Tokio runtime of its own, with a paused clock. To pause the process, the simulation does not
//! run its runtime. To kill it, the simulation drops all its tasks, including those of libraries.

use crate::time::{self, Ms};
use crate::trace::{self, ProcessId, conditions};
use tokio::runtime::{Builder, LocalOptions, LocalRuntime};

pub(crate) struct Process {
    id: ProcessId,
    runtime: LocalRuntime,
    /// The time up to which the process has run. After a pause, it is behind the present.
    ran_until: Ms,
}

impl Process {
    pub fn start(id: ProcessId) -> Process {
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        let runtime = builder.build_local(LocalOptions::default()).expect("it needs nothing of the system");
        runtime.block_on(tokio::time::advance(time::ms(time::on_clock_of(id, time::tick()))));
        Process { id, runtime, ran_until: time::tick() }
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.runtime.spawn_local(task);
    }

    /// Runs the process from the beginning of the tick until `end`. Returns false if it has aborted.
    pub fn run_until(&mut self, end: Ms) -> bool {
        let tick = end - time::tick();
        let times = [std::mem::replace(&mut self.ran_until, end), time::tick(), end];
        let [ran_until, begin, end] = times.map(|at| time::on_clock_of(self.id, at));
        if end - begin < tick {
            trace::count(conditions::CLOCK_LOST_TIME);
        }
        let missed = begin - ran_until;
        let run = async {
            if missed > 0 {
                tokio::time::advance(time::ms(missed)).await;
            }
            tokio::time::sleep_until(time::instant(end)).await;
        };
        !trace::run_as(self.id, || self.runtime.block_on(run)).1
    }

    /// Calls a function between two ticks, in the context of the process and with its clock.
    pub fn inspect<T>(&self, inspect: impl FnOnce() -> T) -> T {
        let _entered = self.runtime.enter();
        trace::run_as(self.id, inspect).0
    }

    /// Whether the process has run in the last tick.
    pub fn is_current(&self) -> bool {
        self.ran_until == time::tick()
    }

    /// Kills the process. `parts` are the caller's handles into it, which are dropped in its context.
    pub fn kill<T>(self, parts: T) {
        trace::run_as(self.id, || {
            trace::abort();
            let entered = self.runtime.enter();
            drop(parts);
            drop(entered);
            drop(self.runtime);
        });
        super::names::clear_cache(self.id);
    }
}
