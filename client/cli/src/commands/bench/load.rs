//! One benchmark run, either closed-loop (a fixed number of operations in flight) or open-loop (operations start on a
//! schedule).

use super::gate::Gate;
use super::issue::{Connection, Issue, IssueResult, Submitted};
use super::nodes::Nodes;
use super::record::{CpuTimes, Recorder};
use super::report::Run;
use super::work::{Drawn, FastRng, Work};
use crate::args::BenchArgs;
use dtkv_cli::error::CommandError;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// How long to wait for the answers that are missing at the end of a run.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The state of one connection during a run. It is aligned so that the producer, which changes the count of its `Arc`,
/// does not take the gate's cache line from the thread that gets the answers.
#[repr(align(128))]
struct Lane {
    number: usize,
    gate: Gate,
    recorder: Arc<Recorder>,
}

impl Lane {
    #[inline]
    fn done(&self, is_read: bool, since: Instant, outcome: IssueResult) {
        match outcome {
            Ok(()) => self.recorder.succeeded(self.number, is_read, since),
            Err(reason) => self.recorder.failed(reason),
        }
    }
}

/// The start times of operations with `--rate`.
struct Schedule {
    start: Instant,
    interval_ns: f64,
    issued: u64,
}

impl Schedule {
    /// The share of one of `lanes` connections in `rate` operations per second.
    fn new(start: Instant, rate: u64, lane: usize, lanes: usize) -> Schedule {
        let interval_ns = 1e9 * lanes as f64 / rate as f64;
        // Stagger the connections, so that they do not all send at the same instant.
        let offset = interval_ns * lane as f64 / lanes as f64;
        Schedule { start: start + Duration::from_nanos(offset as u64), interval_ns, issued: 0 }
    }

    fn next(&mut self) -> Instant {
        let due = self.start + Duration::from_nanos((self.issued as f64 * self.interval_ns) as u64);
        self.issued += 1;
        due
    }
}

/// Sleeps until `due`, in short steps so that the end of the run is noticed.
fn wait_until(due: Instant, recorder: &Recorder) {
    const SLEEP_MAX: Duration = Duration::from_millis(100);
    while !recorder.is_over() {
        let left = due.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return;
        }
        thread::sleep(left.min(SLEEP_MAX));
    }
}

/// The loop of a producer thread. `issue` must not wait.
fn produce(lane: &Lane, work: &Work, mut schedule: Option<Schedule>, mut issue: impl FnMut(Drawn, Instant)) {
    let mut rng = FastRng::new();
    let mut permits = 0;
    loop {
        let due = schedule.as_mut().map(Schedule::next);
        if let Some(due) = due {
            wait_until(due, &lane.recorder);
        }
        if permits == 0 {
            permits = lane.gate.take();
        }
        if permits == 0 || lane.recorder.is_over() {
            lane.gate.release(permits);
            return;
        }
        permits -= 1;
        // Measure from the scheduled time, to avoid coordinated omission: a stalled store delays the operations that
        // are due.
        issue(work.draw(&mut rng), due.unwrap_or_else(Instant::now));
    }
}

fn produce_submitted(lane: &Arc<Lane>, work: &Work, schedule: Option<Schedule>, mut connection: Submitted) {
    produce(lane, work, schedule, |drawn, since| {
        let lane = lane.clone();
        connection.issue(drawn, move |outcome| {
            lane.done(drawn.is_read, since, outcome);
            lane.gate.release(1);
        });
    });
}

/// Starts awaited operations on a schedule, with a task for each.
fn produce_spawned(
    lane: &Arc<Lane>,
    work: &Work,
    schedule: Schedule,
    connection: &impl Issue,
    runtime: &Handle,
) {
    produce(lane, work, Some(schedule), |drawn, since| {
        let lane = lane.clone();
        let connection = connection.clone();
        runtime.spawn(async move {
            let outcome = connection.issue(drawn).await;
            lane.done(drawn.is_read, since, outcome);
            lane.gate.release(1);
        });
    });
}

/// Sends awaited operations one after the other. One such task runs for each operation in flight.
async fn repeat(lane: Arc<Lane>, work: Arc<Work>, connection: impl Issue) {
    let mut rng = FastRng::new();
    while !lane.recorder.is_over() {
        let drawn = work.draw(&mut rng);
        let since = Instant::now();
        let outcome = connection.issue(drawn).await;
        lane.done(drawn.is_read, since, outcome);
    }
}

/// The threads and tasks of a run.
#[derive(Default)]
struct Workers {
    threads: Vec<thread::JoinHandle<()>>,
    tasks: JoinSet<()>,
}

impl Workers {
    fn thread(&mut self, body: impl FnOnce() + Send + 'static) -> Result<(), CommandError> {
        self.threads.push(thread::Builder::new().name("producer".into()).spawn(body)?);
        Ok(())
    }

    fn awaited(
        &mut self,
        lane: &Arc<Lane>,
        work: &Arc<Work>,
        schedule: Option<Schedule>,
        connection: &impl Issue,
    ) -> Result<(), CommandError> {
        let Some(schedule) = schedule else {
            for _ in 0..lane.gate.capacity() {
                self.tasks.spawn(repeat(lane.clone(), work.clone(), connection.clone()));
            }
            return Ok(());
        };
        let lane = lane.clone();
        let work = work.clone();
        let connection = connection.clone();
        let runtime = Handle::current();
        self.thread(move || produce_spawned(&lane, &work, schedule, &connection, &runtime))
    }

    fn start(
        &mut self,
        lane: &Arc<Lane>,
        work: &Arc<Work>,
        schedule: Option<Schedule>,
        connection: &Connection,
    ) -> Result<(), CommandError> {
        match connection {
            Connection::Awaited(connection) => self.awaited(lane, work, schedule, connection),
            Connection::Unary(connection) => self.awaited(lane, work, schedule, connection),
            Connection::Submitted(connection) => {
                let lane = lane.clone();
                let work = work.clone();
                let connection = connection.clone();
                self.thread(move || produce_submitted(&lane, &work, schedule, connection))
            }
        }
    }

    /// Stops the producers and waits for the missing answers.
    async fn stop(mut self, lanes: &[Arc<Lane>]) -> Result<(), CommandError> {
        lanes.iter().for_each(|lane| lane.gate.close());
        let late =
            || CommandError::failed("some operations were not answered after the run; is a node hanging?");
        let tasks = async { while self.tasks.join_next().await.is_some() {} };
        tokio::time::timeout(DRAIN_TIMEOUT, tasks).await.map_err(|_| late())?;
        for producer in self.threads {
            let joined = tokio::task::spawn_blocking(move || producer.join());
            joined
                .await
                .map_err(|_| late())?
                .map_err(|_| CommandError::failed("a producer thread panicked"))?;
        }
        for lane in lanes {
            if !lane.gate.drained(DRAIN_TIMEOUT).await {
                return Err(late());
            }
        }
        Ok(())
    }
}

/// Warms up, measures, and waits for the missing answers. `nodes` are given if the benchmark has started them.
pub async fn measure(
    connections: &[Connection],
    work: &Arc<Work>,
    args: &BenchArgs,
    number: u32,
    nodes: Option<&Nodes>,
) -> Result<Run, CommandError> {
    let recorder = Arc::new(Recorder::new(connections.len()));
    let lanes = lanes(connections.len(), args.max_in_flight as usize, &recorder);
    let mut workers = Workers::default();
    let start = Instant::now();
    // With fewer operations in flight than connections, some connections stay idle.
    let busy = lanes.iter().filter(|lane| lane.gate.capacity() > 0).count();
    for (lane, connection) in lanes.iter().zip(connections).take(busy) {
        let schedule = args.rate.map(|rate| Schedule::new(start, rate, lane.number, busy));
        workers.start(lane, work, schedule, connection)?;
    }
    let show = |line: String| {
        if !args.quiet {
            eprintln!("{line}")
        }
    };
    watch(&recorder, args.warm_up, |second, rate| {
        show(format!("run {number} warm-up {second:>4} s  {rate:>9} ops/s"))
    })
    .await;
    let count = async || Some(nodes?.count(|| recorder.answers()).await);
    let process = nodes.map(|nodes| nodes.process);
    let counts_before = count().await;
    let cpu_before = CpuTimes::now(process);
    let begin = Instant::now();
    recorder.begin();
    let rates = watch(&recorder, args.duration, |second, rate| {
        let failures = recorder.failures();
        let failed = if failures > 0 { format!("  {failures} failed so far") } else { String::new() };
        show(format!("run {number}         {second:>4} s  {rate:>9} ops/s{failed}"));
    })
    .await;
    recorder.end();
    let elapsed = begin.elapsed();
    let cpu = CpuTimes::now(process).since(cpu_before);
    let cost = count().await.zip(counts_before).map(|(after, before)| after.since(&before));
    workers.stop(&lanes).await?;
    let mut run = Run::new(recorder.latencies(), recorder.errors(), elapsed, cpu, rates);
    run.cost = cost.unwrap_or_default();
    Ok(run)
}

/// Distributes the operations in flight over the connections.
fn lanes(connections: usize, in_flight: usize, recorder: &Arc<Recorder>) -> Vec<Arc<Lane>> {
    let each = in_flight / connections;
    let more = in_flight % connections;
    let lane = |number| {
        let gate = Gate::new(each + usize::from(number < more));
        Arc::new(Lane { number, gate, recorder: recorder.clone() })
    };
    (0..connections).map(lane).collect()
}

/// Reports the rate every second for the given time. Returns the rates of the whole seconds.
async fn watch(recorder: &Recorder, time: Duration, mut report: impl FnMut(u64, u64)) -> Vec<u64> {
    let end = tokio::time::Instant::now() + time;
    let mut rates = Vec::new();
    let mut before = recorder.answers();
    let mut last = Instant::now();
    for second in 1..=time.as_secs() {
        let next = end - time + Duration::from_secs(second);
        tokio::time::sleep_until(next).await;
        let answers = recorder.answers();
        let now = Instant::now();
        // Use the time that has really passed: on a busy machine, the task may wake up late.
        let rate = (answers - before) as f64 / (now - last).as_secs_f64();
        rates.push(rate.round() as u64);
        report(second, rate.round() as u64);
        before = answers;
        last = now;
    }
    tokio::time::sleep_until(end).await;
    rates
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::args::{Cli, Command};
    use clap::Parser;
    use dtkv_checker::wait::eventually;

    /// Parses the arguments of a benchmark.
    pub fn args(words: &[&str]) -> BenchArgs {
        let Command::Bench(args) = Cli::parse_from([&["dtkv", "bench"], words].concat()).command else {
            panic!()
        };
        args
    }

    /// Answers after a pause; operations on the first key fail.
    #[derive(Clone)]
    struct Slow(Duration);

    impl Issue for Slow {
        async fn issue(&self, drawn: Drawn) -> IssueResult {
            tokio::time::sleep(self.0).await;
            if drawn.key == 0 { Err("UNLUCKY".into()) } else { Ok(()) }
        }
    }

    fn one_lane(in_flight: usize) -> (Arc<Recorder>, Arc<Lane>) {
        let recorder = Arc::new(Recorder::new(1));
        let lane = lanes(1, in_flight, &recorder).remove(0);
        recorder.begin();
        (recorder, lane)
    }

    #[test]
    fn operations_in_flight_are_distributed_evenly() {
        let recorder = Arc::new(Recorder::new(1));
        let capacities = |connections, in_flight| -> Vec<usize> {
            lanes(connections, in_flight, &recorder).iter().map(|lane| lane.gate.capacity()).collect()
        };
        assert_eq!(capacities(3, 10), [4, 3, 3]);
        assert_eq!(capacities(2, 1), [1, 0]);
    }

    #[test]
    fn lanes_of_an_open_loop_take_turns() {
        let start = Instant::now();
        let due = |lane: usize| {
            let mut schedule = Schedule::new(start, 1000, lane, 2);
            [schedule.next(), schedule.next()].map(|due| (due - start).as_micros())
        };
        assert_eq!(due(0), [0, 2000]);
        assert_eq!(due(1), [1000, 3000]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn closed_loop_keeps_its_tasks_busy_and_counts_failures() {
        let (recorder, lane) = one_lane(4);
        let work = Arc::new(Work::new(1, 0, &args(&["--keys", "4"])));
        let mut workers = Workers::default();
        workers.awaited(&lane, &work, None, &Slow(Duration::from_millis(1))).unwrap();
        eventually("many answers", || async { recorder.answers() > 20 }).await;
        eventually("a failure", || async { recorder.failures() > 0 }).await;
        recorder.end();
        workers.stop(&[lane]).await.unwrap();
        assert!(recorder.errors()["UNLUCKY"] > 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn open_loop_counts_the_wait_of_operations_that_were_due() {
        // Only one operation is in flight and takes 20 ms, but one is due every ms.
        let (recorder, lane) = one_lane(1);
        let work = Arc::new(Work::new(1, 0, &args(&[])));
        let schedule = Schedule::new(Instant::now(), 1000, 0, 1);
        let mut workers = Workers::default();
        workers.awaited(&lane, &work, Some(schedule), &Slow(Duration::from_millis(20))).unwrap();
        eventually("ten answers", || async { recorder.latencies().puts.len() >= 10 }).await;
        recorder.end();
        workers.stop(&[lane]).await.unwrap();
        let longest = recorder.latencies().puts.max();
        assert!(longest > 150_000_000, "{longest}");
    }

    #[tokio::test(start_paused = true)]
    async fn rates_are_those_of_whole_seconds() {
        let recorder = Recorder::new(1);
        let mut reports = 0;
        let rates = watch(&recorder, Duration::from_millis(1100), |_, _| reports += 1).await;
        assert_eq!((rates, reports), (vec![0], 1));
    }
}
