//! The background task of a registration. It serializes all writes of the key, so that an earlier write never overtakes
//! a later one.

use crate::answer::{PutOptions, RemoveOptions};
use crate::error::Error;
use crate::group::Group;
use crate::key_permit::KeyPermit;
use crate::retry;
use crate::temp::safety_margin;
use crate::v1::Code;
use crate::v1::failure::Reason;
use bytes::Bytes;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

/// Of consecutive failed puts, one in this many is logged as a warning.
const FAILURES_PER_WARNING: u32 = 60;
/// A jump of the index by this much suggests a restore, which continues the indexes at the time in µs. If ordinary
/// writes advance them this far, that costs only one more put.
const INDEX_LEAP: u64 = 1_000_000;
const TTL_MIN: Duration = Duration::from_millis(1);

pub(super) type Reply = oneshot::Sender<Result<(), Error>>;

pub(super) enum Command {
    Set(Bytes, Reply),
    Release(Reply),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    /// Until when the value cannot have expired; `None` while it is not registered.
    pub valid_until: Option<Instant>,
    pub losses: u64,
    /// The cause of the last loss, or of the last failure to register.
    pub failure: Option<Error>,
}

impl Status {
    pub fn is_valid(&self) -> bool {
        self.valid_until.is_some_and(|until| Instant::now() < until)
    }
}

pub(super) fn overdue() -> Error {
    Error::outcome_unknown(Reason::Timeout, "no renewal succeeded in time, so the value may have expired")
}

pub(super) struct Renewer {
    group: Group,
    key: Bytes,
    value: Bytes,
    ttl: Duration,
    status: watch::Sender<Status>,
    /// The store may lack the value, so a renewal would not do.
    needs_put: bool,
    /// The value has been replaced, so a restore could bring an earlier one back, which renewals would then keep.
    was_replaced: bool,
    /// A put may have created the key.
    may_exist: bool,
    /// The update index of the key after the last successful put. `None` if a later put had an unknown outcome.
    put_index: Option<u64>,
    /// The index of the last answer. After a restore, the index falls or jumps.
    last_index: u64,
    failures: u32,
    next_attempt: Instant,
    _permit: KeyPermit,
}

impl Renewer {
    pub fn new(group: &Group, key: Bytes, value: Bytes, ttl: Duration, permit: KeyPermit) -> Renewer {
        Renewer {
            // A later answer would be of no use, and would delay commands.
            group: group.clone().with_timeout(group.timeout.min(ttl / 2)),
            key,
            value,
            ttl,
            status: watch::Sender::default(),
            needs_put: true,
            was_replaced: false,
            may_exist: false,
            put_index: None,
            last_index: 0,
            failures: 0,
            next_attempt: Instant::now(),
            _permit: permit,
        }
    }

    pub fn subscribe(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }

    pub async fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        let reply = self.renew_until_ended(&mut commands).await;
        if !self.is_fenced() {
            self.record_release();
        }
        let removed = self.remove().await;
        if let Err(error) = &removed {
            tracing::warn!(key = %String::from_utf8_lossy(&self.key), %error, "a registration is left to expire");
        }
        // Frees the key for another registration before the caller continues.
        drop(self);
        if let Some(reply) = reply {
            let _ = reply.send(removed);
        }
    }

    /// Returns when the registration is released, dropped or fenced, with the caller who waits for the removal.
    async fn renew_until_ended(&mut self, commands: &mut mpsc::Receiver<Command>) -> Option<Reply> {
        while !self.is_fenced() {
            tokio::select! {
                biased;
                command = commands.recv() => match command? {
                    Command::Set(value, reply) => _ = reply.send(self.set(value).await),
                    Command::Release(reply) => return Some(reply),
                },
                () = sleep_until(self.next_attempt) => self.attempt().await,
            }
        }
        None
    }

    fn is_fenced(&self) -> bool {
        self.status.borrow().failure.as_ref().is_some_and(|error| error.code() == Some(Code::Fenced))
    }

    async fn attempt(&mut self) {
        self.check_expiry();
        let sent = Instant::now();
        let result = if self.needs_put { self.put(self.value.clone()).await } else { self.renew().await };
        match result {
            Ok(()) => self.succeeded(sent),
            Err(error) => self.failed(error),
        }
    }

    async fn set(&mut self, value: Bytes) -> Result<(), Error> {
        self.was_replaced = true;
        let sent = Instant::now();
        let result = self.put(value.clone()).await;
        match &result {
            Ok(()) => {
                self.value = value;
                self.succeeded(sent);
            }
            Err(error) if retry::is_transient(error) || error.code() == Some(Code::NotOwner) => {
                self.value = value;
                self.needs_put = true;
                self.failed(error.clone());
            }
            // If the store has taken the new value after all, the previous one replaces it again.
            Err(error) => self.needs_put |= !error.is_definite(),
        }
        result
    }

    async fn put(&mut self, value: Bytes) -> Result<(), Error> {
        let options = PutOptions { create_parents: true, expect_index: None };
        let result = self.group.put_temp_with(&self.key, value, self.ttl, options).await;
        match &result {
            Ok(written) => {
                self.may_exist = true;
                self.needs_put = false;
                self.put_index = Some(written.index);
                self.last_index = written.index;
            }
            Err(error) if error.is_definite() => {}
            Err(_) => {
                self.may_exist = true;
                self.put_index = None;
            }
        }
        result.map(drop)
    }

    async fn renew(&mut self) -> Result<(), Error> {
        let result = self.group.update_ttl(&self.key, self.ttl).await;
        let ordinary = self.last_index..self.last_index.saturating_add(INDEX_LEAP);
        let may_be_restored = !result.as_ref().is_ok_and(|renewed| ordinary.contains(&renewed.index));
        self.needs_put |= self.was_replaced && may_be_restored;
        self.last_index = result?.index;
        Ok(())
    }

    /// A request that was sent at this time has started the TTL again.
    fn succeeded(&mut self, sent: Instant) {
        // A caller may already have seen the registration as lost.
        self.check_expiry();
        let valid_until = sent + self.ttl - safety_margin(self.ttl);
        self.status.send_modify(|status| status.valid_until = Some(valid_until));
        self.failures = 0;
        self.next_attempt = sent + self.ttl / 3;
    }

    fn failed(&mut self, error: Error) {
        self.failures = self.failures.saturating_add(1);
        let pause = retry::delay(self.failures);
        if self.status.borrow().is_valid() && retry::is_transient(&error) {
            self.next_attempt = Instant::now() + pause.min(self.ttl / 10);
            return;
        }
        self.next_attempt = Instant::now() + pause;
        self.record_failure(error);
    }

    fn check_expiry(&mut self) {
        let valid_until = self.status.borrow().valid_until;
        if valid_until.is_some_and(|until| until <= Instant::now()) {
            self.record_failure(overdue());
        }
    }

    fn record_failure(&mut self, error: Error) {
        let was_registered = self.status.borrow().valid_until.is_some();
        if was_registered || self.failures % FAILURES_PER_WARNING == 1 {
            tracing::warn!(key = %String::from_utf8_lossy(&self.key), %error, "not registered");
        }
        self.needs_put = true;
        self.status.send_modify(|status| {
            status.valid_until = None;
            status.losses += u64::from(was_registered);
            status.failure = Some(error);
        });
    }

    fn record_release(&self) {
        self.status.send_modify(|status| {
            status.valid_until = None;
            status.failure = Some(Error::refused_with(Code::Fenced, "the registration was released"));
        });
    }

    /// Removes the value. Each request is conditional, because it may arrive late, after another client has put a value
    /// there.
    async fn remove(&mut self) -> Result<(), Error> {
        if !self.may_exist {
            return Ok(());
        }
        self.group.guard = None;
        if self.put_index.is_some() {
            let options = RemoveOptions { recursive: false, expect_index: self.put_index };
            match self.group.remove_with(&self.key, options).await {
                Err(error) if error.code().is_some() => {}
                removed => return removed.map(drop),
            }
        }
        // The store lets only the owner shorten a TTL.
        match self.group.update_ttl(&self.key, TTL_MIN).await {
            Err(error)
                if matches!(error.code(), Some(Code::NotFound | Code::NotTempNode | Code::NotOwner)) =>
            {
                Ok(())
            }
            shortened => shortened.map(drop),
        }
    }
}
