//! A DNS cache that serves stale answers while it revalidates them (as in RFC 8767).
//!
//! A silent name server makes every lookup take longer than an attempt to connect may. So a lookup does not belong to
//! its caller: each name has at most one, on a detached thread, and its answer is kept however late it comes. Neither
//! a runtime nor the process waits for that thread when it ends.

use crate::thread::spawn_blocking;
use crate::{is_simulated, simulation};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A result is reused for this long, so that the steps of one attempt to connect share a lookup.
const FRESH_FOR: Duration = Duration::from_millis(500);
/// Once a lookup has run for this long, callers get the last known addresses.
const STALE_AFTER: Duration = Duration::from_millis(250);
/// A lookup that takes this long is reported as a problem.
const SLOW_AFTER: Duration = Duration::from_secs(1);
const NAMES_MAX: usize = 1_024;
/// How glibc, musl and macOS say that a name does not exist. The standard library drops the error code.
const UNKNOWN_NAME: [&str; 4] =
    ["not known", "does not resolve", "No address associated", "no usable address"];

/// The resolver of this process.
pub(super) static SYSTEM: LazyLock<Arc<Resolver>> =
    LazyLock::new(|| Arc::new(Resolver::new(|name| (name, 0).to_socket_addrs().map(Vec::from_iter))));

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// The DNS cache of a process.
pub struct Resolver {
    lookup: Arc<Lookup>,
    names: Mutex<BTreeMap<String, watch::Sender<Entry>>>,
}

#[derive(Default)]
pub(super) struct Entry {
    /// The addresses of the last answer. They are kept when the name servers fail.
    addresses: Vec<SocketAddr>,
    running_since: Option<Instant>,
    finished_at: Option<Instant>,
    /// The duration of the last finished lookup.
    took: Duration,
    /// Why the last finished lookup has failed.
    error: Option<String>,
}

impl Entry {
    fn is_due(&self) -> bool {
        self.running_since.is_none() && self.finished_at.is_none_or(|at| at.elapsed() >= FRESH_FOR)
    }

    fn finish(&mut self, result: io::Result<Vec<SocketAddr>>) {
        self.took = self.running_since.take().map_or(Duration::ZERO, |since| since.elapsed());
        self.finished_at = Some(Instant::now());
        self.error = result.as_ref().err().map(io::Error::to_string);
        let is_unknown = |error: &String| UNKNOWN_NAME.iter().any(|text| error.contains(text));
        if self.error.as_ref().is_none_or(is_unknown) {
            self.addresses = result.unwrap_or_default();
        }
    }

    /// How much longer a caller should wait for the running lookup; None if there is nothing to fall back on.
    fn time_until_stale(&self) -> Option<Duration> {
        let running = self.running_since.map_or(Duration::ZERO, |since| since.elapsed());
        (!self.addresses.is_empty()).then(|| STALE_AFTER.saturating_sub(running))
    }

    fn problem(&self, name: &str) -> Option<String> {
        let running = self.running_since.map_or(Duration::ZERO, |since| since.elapsed());
        if let Some(error) = &self.error {
            Some(format!("the DNS lookup of {name} has failed: {error}"))
        } else if running >= SLOW_AFTER.max(self.took) {
            Some(format!("the DNS lookup of {name} has had no answer for {running:.1?}"))
        } else {
            (self.took >= SLOW_AFTER).then(|| format!("the DNS lookup of {name} took {:.1?}", self.took))
        }
    }
}

impl Resolver {
    /// An empty cache in front of a lookup that may block.
    pub fn new(lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Resolver {
        Resolver { lookup: Arc::new(lookup), names: Mutex::default() }
    }

    /// The resolver of the running process; None in a simulation without DNS.
    pub(super) fn current() -> Option<Arc<Resolver>> {
        simulation().map_or_else(|| Some(SYSTEM.clone()), |simulation| simulation.resolver())
    }

    /// The addresses of a name, with port 0. Only a name without known addresses waits for the end of its lookup.
    pub(super) async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let mut entry = self.refresh(name)?;
        let wait = entry.borrow().time_until_stale();
        let finished = async { drop(entry.wait_for(|entry| entry.running_since.is_none()).await) };
        match wait {
            Some(wait) => drop(tokio::time::timeout(wait, finished).await),
            None => finished.await,
        }
        let entry = entry.borrow();
        if entry.addresses.is_empty() {
            let problem = entry.problem(name).unwrap_or_else(|| format!("DNS has no address for {name}"));
            return Err(io::Error::other(problem));
        }
        Ok(entry.addresses.clone())
    }

    /// Why lookups of this name fail or are slow.
    pub(super) fn problem(&self, name: &str) -> Option<String> {
        self.names.lock().get(name)?.borrow().problem(name)
    }

    /// Starts a lookup, unless one is running or has just finished.
    pub(super) fn refresh(&self, name: &str) -> io::Result<watch::Receiver<Entry>> {
        let mut names = self.names.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(name) {
            evict_oldest(&mut names)?;
        }
        let entry = names.entry(name.to_owned()).or_insert_with(|| watch::Sender::new(Entry::default()));
        if entry.borrow().is_due() {
            self.start(name.to_owned(), entry);
        }
        Ok(entry.subscribe())
    }

    fn start(&self, name: String, entry: &watch::Sender<Entry>) {
        entry.send_modify(|entry| entry.running_since = Some(Instant::now()));
        let lookup = self.lookup.clone();
        let shared = entry.clone();
        let work = move || {
            let result = lookup(&name);
            shared.send_modify(|entry| entry.finish(result));
        };
        if is_simulated() {
            drop(spawn_blocking(work));
        } else if let Err(error) = std::thread::Builder::new().name("dns".to_owned()).spawn(work) {
            entry.send_modify(|entry| entry.finish(Err(error)));
        }
    }
}

/// Evicts the least recently resolved name. Names with a running lookup stay, so that the limit bounds the threads too.
fn evict_oldest(names: &mut BTreeMap<String, watch::Sender<Entry>>) -> io::Result<()> {
    let idle = names.iter().filter(|(_, entry)| entry.borrow().running_since.is_none());
    let Some((oldest, _)) = idle.min_by_key(|(_, entry)| entry.borrow().finished_at) else {
        let text = format!("{NAMES_MAX} DNS lookups are running, which is the limit; check the name servers");
        return Err(io::Error::other(text));
    };
    let oldest = oldest.clone();
    names.remove(&oldest);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    type Answer = io::Result<Vec<SocketAddr>>;

    /// Each lookup blocks until the test sends its answer.
    fn resolver() -> (Resolver, mpsc::Sender<Answer>) {
        let (server, answers) = mpsc::channel::<Answer>();
        let answers = Mutex::new(answers);
        (Resolver::new(move |_| answers.lock().recv().map_err(io::Error::other)?), server)
    }

    fn address(host: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, host], 0))]
    }

    fn change(resolver: &Resolver, change: impl FnOnce(&mut Entry)) {
        resolver.names.lock()["n1"].send_modify(change);
    }

    /// Completes the running lookup, or a new one, and lets its result become stale.
    async fn answer(resolver: &Resolver, server: &mpsc::Sender<Answer>, answer: Answer) {
        let mut entry = resolver.refresh("n1").unwrap();
        server.send(answer).unwrap();
        entry.wait_for(|entry| entry.running_since.is_none()).await.unwrap();
        change(resolver, |entry| entry.finished_at = None);
    }

    #[tokio::test]
    async fn a_late_answer_is_kept_and_serves_while_the_next_lookup_hangs() {
        let (resolver, server) = resolver();
        for _ in 0..3 {
            tokio::time::timeout(Duration::from_millis(1), resolver.resolve("n1")).await.unwrap_err();
        }
        answer(&resolver, &server, Ok(address(1))).await;
        assert_eq!(resolver.resolve("n1").await.unwrap(), address(1));
        answer(&resolver, &server, Ok(address(2))).await;
        assert_eq!(resolver.resolve("n1").await.unwrap(), address(2));
    }

    #[tokio::test]
    async fn a_failure_of_the_servers_keeps_the_addresses_and_a_deleted_name_loses_them() {
        let (resolver, server) = resolver();
        answer(&resolver, &server, Ok(address(1))).await;
        answer(&resolver, &server, Err(io::Error::other("Temporary failure in name resolution"))).await;
        assert!(resolver.problem("n1").unwrap().contains("n1 has failed: Temporary failure"));
        assert_eq!(resolver.resolve("n1").await.unwrap(), address(1));
        let unknown = || Err(io::Error::other("Name or service not known"));
        answer(&resolver, &server, unknown()).await;
        server.send(unknown()).unwrap();
        assert!(resolver.resolve("n1").await.unwrap_err().to_string().contains("DNS lookup of n1"));
    }

    #[tokio::test]
    async fn a_slow_lookup_is_a_problem_until_a_quick_one_follows() {
        let (resolver, server) = resolver();
        resolver.refresh("n1").unwrap();
        change(&resolver, |entry| entry.running_since = Some(Instant::now() - SLOW_AFTER));
        assert!(resolver.problem("n1").unwrap().contains("has had no answer"));
        answer(&resolver, &server, Ok(address(1))).await;
        assert!(resolver.problem("n1").unwrap().contains("took"));
        change(&resolver, |entry| entry.finish(Ok(address(1))));
        assert_eq!(resolver.problem("n1"), None);
    }

    #[test]
    fn a_new_name_evicts_an_idle_one_but_no_running_lookup() {
        let (resolver, _server) = resolver();
        let running =
            || watch::Sender::new(Entry { running_since: Some(Instant::now()), ..Entry::default() });
        resolver.names.lock().extend((0..NAMES_MAX).map(|number| (format!("n{number}"), running())));
        assert!(resolver.refresh("new").is_err());
        change(&resolver, |entry| entry.finish(Ok(address(1))));
        resolver.refresh("new").unwrap();
        assert!(!resolver.names.lock().contains_key("n1"));
    }
}
