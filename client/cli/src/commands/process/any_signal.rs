//! A signal type that also covers the real-time signals of Linux, which `nix::sys::signal::Signal` cannot represent.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnySignal {
    Named(Signal),
    RealTime(i32),
}

/// The numbers of the real-time signals.
pub fn real_time() -> Range<i32> {
    #[cfg(target_os = "linux")]
    return nix::libc::SIGRTMIN()..nix::libc::SIGRTMAX() + 1;
    #[cfg(not(target_os = "linux"))]
    return 0..0;
}

impl AnySignal {
    pub fn from_number(number: i32) -> AnySignal {
        Signal::try_from(number).map_or(AnySignal::RealTime(number), AnySignal::Named)
    }

    pub fn number(self) -> i32 {
        match self {
            AnySignal::Named(signal) => signal as i32,
            AnySignal::RealTime(number) => number,
        }
    }

    /// Sends the signal. Errors are ignored, because the process may have ended already.
    pub fn send(self, process: Pid) {
        match self {
            AnySignal::Named(signal) => _ = kill(process, signal),
            AnySignal::RealTime(number) => _ = send_real_time(process, number),
        }
    }
}

#[cfg(target_os = "linux")]
fn send_real_time(process: Pid, number: i32) -> Option<()> {
    use rustix::process::{Pid, Signal, kill_process};
    use rustix_libc_wrappers::process::SignalExt;
    kill_process(Pid::from_raw(process.as_raw())?, Signal::rt(number - real_time().start)?).ok()
}

#[cfg(not(target_os = "linux"))]
fn send_real_time(_: Pid, _: i32) -> Option<()> {
    None
}

/// Reads `TERM`, `sigterm`, `RTMIN+3` or `RTMAX-1`.
impl FromStr for AnySignal {
    type Err = String;

    fn from_str(text: &str) -> Result<AnySignal, String> {
        let name = text.to_ascii_uppercase();
        let name = name.strip_prefix("SIG").unwrap_or(&name);
        let counted = |base: &str, number: i32| match name.strip_prefix(base)? {
            "" => Some(number),
            offset => number.checked_add(offset.parse().ok()?),
        };
        let number = counted("RTMIN", real_time().start).or(counted("RTMAX", real_time().end - 1));
        match number.filter(|number| real_time().contains(number)) {
            Some(number) => Ok(AnySignal::RealTime(number)),
            None => format!("SIG{name}")
                .parse()
                .map(AnySignal::Named)
                .map_err(|_| "use the name of a signal, like TERM, HUP, USR1 or RTMIN+3".into()),
        }
    }
}

impl fmt::Display for AnySignal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AnySignal::Named(signal) => signal.fmt(f),
            AnySignal::RealTime(number) => write!(f, "SIGRTMIN+{}", number - real_time().start),
        }
    }
}
