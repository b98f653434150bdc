//! The signals that `dtkv` catches to forward them.

use super::FRONT;
use super::any_signal::AnySignal::{self, Named, RealTime};
use super::any_signal::real_time;
use nix::sys::signal::Signal::{
    self, SIGABRT, SIGALRM, SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2,
    SIGWINCH,
};
use std::task::Poll;
use tokio::signal::unix::{self, SignalKind};

/// The job control signals. Servers like Gunicorn use the first two as commands. Only the front can tell whether a
/// terminal sent them.
const JOB_CONTROL: [Signal; 3] = [SIGTTIN, SIGTTOU, SIGCONT];

pub struct Signals(Vec<(AnySignal, unix::Signal)>);

impl Signals {
    /// Installs the handlers. Call this on the main thread, before anything is logged.
    pub fn new() -> std::io::Result<Signals> {
        let is_keeper = std::env::var_os(FRONT).is_some();
        if is_keeper {
            // With `tostop`, a terminal would answer each log message with SIGTTOU. The logging threads inherit this
            // mask, while the runtime's threads still receive the signal.
            nix::sys::signal::SigSet::from(SIGTTOU).thread_block()?;
        }
        let named = forwarded().filter(|signal| is_keeper || !JOB_CONTROL.contains(signal));
        let all = named.map(Named).chain(real_time().map(RealTime));
        all.map(catch).collect::<std::io::Result<_>>().map(Signals)
    }

    /// Also catches this signal.
    pub fn add(&mut self, signal: Signal) -> std::io::Result<()> {
        self.0.push(catch(Named(signal))?);
        Ok(())
    }

    pub async fn next(&mut self) -> AnySignal {
        std::future::poll_fn(|context| {
            let mut signals = self.0.iter_mut();
            let arrived =
                signals.find_map(|(signal, all)| all.poll_recv(context).is_ready().then_some(*signal));
            arrived.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Waits for a signal that would end a process which does not catch it.
    pub async fn fatal(&mut self) -> AnySignal {
        loop {
            let signal = self.next().await;
            if !matches!(signal, Named(SIGWINCH | SIGTTIN | SIGTTOU | SIGCONT)) {
                return signal;
            }
        }
    }
}

fn catch(signal: AnySignal) -> std::io::Result<(AnySignal, unix::Signal)> {
    Ok((signal, unix::signal(SignalKind::from_raw(signal.number()))?))
}

/// The named signals that are forwarded. All real-time signals are forwarded too.
pub fn forwarded() -> impl Iterator<Item = Signal> {
    // Do not catch signals that this process inherited as ignored, as under nohup or in a command substitution. The
    // command inherits the ignored state only if no handler is installed here.
    let ignored = ignored();
    let inheritable = [SIGHUP, SIGTTIN, SIGTTOU].into_iter();
    let inheritable = inheritable.filter(move |signal| (ignored >> (*signal as i32 - 1)) & 1 == 0);
    // Containers of Apache's web server are stopped with SIGWINCH, and those of LXC with SIGPWR.
    let always = [SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH, SIGABRT];
    let power = "SIGPWR".parse::<Signal>().ok();
    always.into_iter().chain(power).chain(inheritable).chain([SIGCONT])
}

/// The mask of ignored signals, in which bit 0 is signal 1.
fn ignored() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}
