//! The signals that `dtkv` catches to forward them.

use nix::sys::signal::Signal;
use std::task::Poll;
use tokio::signal::unix::{self, SignalKind};

pub struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub fn new() -> std::io::Result<Signals> {
        forwarded().map(catch).collect::<std::io::Result<_>>().map(Signals)
    }

    /// Catches one more.
    pub fn add(&mut self, signal: Signal) -> std::io::Result<()> {
        self.0.push(catch(signal)?);
        Ok(())
    }

    pub async fn next(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            let mut signals = self.0.iter_mut();
            let arrived =
                signals.find_map(|(signal, all)| all.poll_recv(context).is_ready().then_some(*signal));
            arrived.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Waits for a signal that would end a process which does not catch it.
    pub async fn fatal(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if signal != Signal::SIGWINCH {
                return signal;
            }
        }
    }
}

fn catch(signal: Signal) -> std::io::Result<(Signal, unix::Signal)> {
    Ok((signal, unix::signal(SignalKind::from_raw(signal as i32))?))
}

pub fn forwarded() -> impl Iterator<Item = Signal> {
    use Signal::{SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH};
    // Under nohup, the command must ignore SIGHUP too. It inherits that only if the signal is not caught
    // here.
    let hang_up = (!ignores_hang_up()).then_some(SIGHUP);
    // Containers of Apache's web server are stopped with SIGWINCH.
    [SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH].into_iter().chain(hang_up)
}

fn ignores_hang_up() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}
