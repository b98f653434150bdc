//! Standard error behind a bounded queue, so that a log never blocks or fails its program.
//!
//! `eprintln!` blocks while the reader hangs, and panics when the reader is gone or the disk is full. Here one thread does
//! the writing. A full queue drops its oldest lines, because the last ones explain an exit.

use parking_lot::{Condvar, Mutex};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::Display;
use std::io::{self, ErrorKind, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The capacity of the queue. A single line may exceed it.
const QUEUE_BYTES_MAX: usize = 1 << 20;
/// A reader that has accepted no line for this long counts as hung, and flushes stop waiting for it.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest wait for a slow reader before an exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait after a panic. It may lead to an abort, but usually the program goes on.
const PANIC_TIMEOUT: Duration = Duration::from_millis(100);
/// The delay between attempts to write to a full pipe that another process has made non-blocking.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// Started by the first line, so that a program that writes none, such as a simulation, gets no thread.
static STDERR: OnceLock<Arc<Queue>> = OnceLock::new();
static STDOUT: OnceLock<Arc<Queue>> = OnceLock::new();
static PANICS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Set while [`unqueued`] runs, and holds the outcome of its writes.
    static UNQUEUED: RefCell<Option<io::Result<()>>> = const { RefCell::new(None) };
}

fn queue() -> &'static Queue {
    STDERR.get_or_init(|| Queue::start(io::stderr()))
}

/// Queues a line, and adds the line break.
pub fn line(text: impl Display) {
    queue().push(format!("{text}\n").into_bytes());
}

/// Like [`line()`], for a log on standard output. Its gaps are reported on standard error.
pub fn stdout_line(text: impl Display) {
    let start = || {
        let queue = Queue::start(io::stdout());
        queue.report_gap.get_or_init(|| report_stdout_gap);
        queue
    };
    STDOUT.get_or_init(start).push(format!("{text}\n").into_bytes());
}

fn report_stdout_gap(gap: u64) {
    line(format_args!("warning: dropped {gap} lines that standard output did not accept"));
}

/// For `tracing_subscriber`: `.with_writer(|| Writer)`. Each write is queued as one line, and always succeeds.
#[derive(Clone, Copy, Debug)]
pub struct Writer;

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let is_unqueued = UNQUEUED.try_with(|outcome| outcome.borrow().is_some());
        if is_unqueued != Ok(true) {
            queue().push(line.to_vec());
        } else if let Err(error) = write_line(&mut io::stderr().lock(), line) {
            UNQUEUED.set(Some(Err(error)));
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs `log` with a [`Writer`] that blocks instead of queueing, for a caller that must know of each lost line.
///
/// # Errors
/// When a line could not be written.
pub fn unqueued(log: impl FnOnce()) -> io::Result<()> {
    UNQUEUED.set(Some(Ok(())));
    log();
    UNQUEUED.take().unwrap_or(Ok(()))
}

/// Waits until the queue is written, unless the reader hangs. Call it before an exit, an abort or an exec.
pub fn flush() {
    for queue in [&STDOUT, &STDERR].into_iter().filter_map(OnceLock::get) {
        queue.flush(EXIT_TIMEOUT);
    }
}

/// How many lines were lost, because the queue was full or a write failed.
pub fn dropped_lines() -> u64 {
    STDERR.get().map_or(0, |queue| queue.state.lock().dropped)
}

/// How many panics there were since [`capture_panics`].
pub fn panics() -> u64 {
    PANICS.load(Ordering::Relaxed)
}

/// Sets how a gap is reported once the reader is back, for a log that has a format. The argument is the number of lines.
pub fn report_gaps_with(report: fn(u64)) {
    let _ = queue().report_gap.set(report);
}

/// Sends the messages of panics through the queue, and flushes it when the result is dropped. Keep that in `main`.
pub fn capture_panics() -> FlushOnDrop {
    std::panic::set_hook(Box::new(|panic| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        let thread = std::thread::current();
        line(format_args!("thread '{}' {panic}", thread.name().unwrap_or("<unnamed>")));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            line(backtrace);
        }
        queue().flush(PANIC_TIMEOUT);
    }));
    FlushOnDrop(())
}

/// Calls [`flush`] when it is dropped, also by a panic.
#[derive(Debug)]
#[must_use]
pub struct FlushOnDrop(());

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        flush();
    }
}

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    queued: Condvar,
    written: Condvar,
    report_gap: OnceLock<fn(u64)>,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    dropped: u64,
    /// When the writer last took a line, or got one while it was idle. None while everything is written.
    busy_since: Option<Instant>,
}

impl Queue {
    fn start(sink: impl Write + Send + 'static) -> Arc<Queue> {
        let queue = Arc::new(Queue::default());
        let shared = queue.clone();
        // Without its thread, the queue behaves as if the reader hung.
        let _ = std::thread::Builder::new().name("log".into()).spawn(move || shared.write_all_to(sink));
        queue
    }

    fn push(&self, line: Vec<u8>) {
        let mut state = self.state.lock();
        while state.bytes + line.len() > QUEUE_BYTES_MAX
            && let Some(oldest) = state.lines.pop_front()
        {
            state.bytes -= oldest.len();
            state.dropped += 1;
        }
        state.bytes += line.len();
        state.lines.push_back(line);
        state.busy_since.get_or_insert_with(Instant::now);
        self.queued.notify_one();
    }

    fn flush(&self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let mut state = self.state.lock();
        while let Some(busy_since) = state.busy_since {
            let until = deadline.min(busy_since + STALL_TIMEOUT);
            if Instant::now() >= until {
                return;
            }
            self.written.wait_until(&mut state, until);
        }
    }

    fn write_all_to(&self, mut sink: impl Write) {
        let mut reported = 0;
        loop {
            let line = self.next_line();
            if write_line(&mut sink, &line).is_err() {
                self.state.lock().dropped += 1;
                continue;
            }
            let state = self.state.lock();
            // In a full queue, each report would displace a line and cause the next report.
            if state.dropped > reported && state.bytes <= QUEUE_BYTES_MAX / 2 {
                let gap = state.dropped - reported;
                reported = state.dropped;
                drop(state);
                self.report(gap);
            }
        }
    }

    fn next_line(&self) -> Vec<u8> {
        let mut state = self.state.lock();
        loop {
            if let Some(line) = state.lines.pop_front() {
                state.bytes -= line.len();
                state.busy_since = Some(Instant::now());
                return line;
            }
            state.busy_since = None;
            self.written.notify_all();
            self.queued.wait(&mut state);
        }
    }

    fn report(&self, gap: u64) {
        match self.report_gap.get() {
            Some(report) => report(gap),
            None => {
                self.push(format!("warning: dropped {gap} lines that standard error did not accept\n").into())
            }
        }
    }
}

fn write_line(sink: &mut impl Write, mut rest: &[u8]) -> io::Result<()> {
    while !rest.is_empty() {
        match sink.write(rest) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => rest = &rest[written..],
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(RETRY_DELAY),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hangs while a test holds the lock, and fails while the text is None.
    #[derive(Clone)]
    struct Reader(Arc<Mutex<Option<String>>>);

    impl Write for Reader {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let mut text = self.0.lock();
            text.as_mut().ok_or(ErrorKind::BrokenPipe)?.push_str(str::from_utf8(bytes).unwrap());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn drain(queue: &Queue) {
        let mut state = queue.state.lock();
        while state.busy_since.is_some() {
            queue.written.wait(&mut state);
        }
    }

    #[test]
    fn a_hanging_reader_blocks_nobody_and_gets_the_last_lines() {
        let reader = Reader(Arc::new(Mutex::new(Some(String::new()))));
        let queue = Queue::start(reader.clone());
        let hang = reader.0.lock();
        (0..3_000).for_each(|number| queue.push(format!("{number:>1023}\n").into()));
        assert!(queue.state.lock().bytes <= QUEUE_BYTES_MAX);
        queue.flush(Duration::from_secs(3_600));
        drop(hang);
        drain(&queue);

        let (text, dropped) = (reader.0.lock().take().unwrap(), queue.state.lock().dropped);
        let numbers: Vec<u64> = text.lines().filter_map(|line| line.trim().parse().ok()).collect();
        assert!(numbers.is_sorted());
        assert_eq!((numbers.len() as u64 + dropped, numbers.last()), (3_000, Some(&2_999)));
        assert!(text.contains(&format!("dropped {dropped} lines")));
    }

    #[test]
    fn failed_writes_are_counted_and_reported_when_the_reader_is_back() {
        let reader = Reader(Arc::default());
        let queue = Queue::start(reader.clone());
        queue.push("one\n".into());
        queue.push("two\n".into());
        drain(&queue);
        *reader.0.lock() = Some(String::new());
        queue.push("three\n".into());
        drain(&queue);
        let text = reader.0.lock().take().unwrap();
        assert_eq!(text, "three\nwarning: dropped 2 lines that standard error did not accept\n");
    }
}
