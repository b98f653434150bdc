//! Service registration: a temporary value that the client renews, and writes again after a loss.

mod renewer;

use crate::dispatch::task_ended;
use crate::error::Error;
use crate::group::Group;
use crate::key_permit::KeyPermit;
use crate::retry;
use crate::temp::ttl_ms;
use crate::v1::Code;
use crate::v1::failure::Reason;
use bytes::Bytes;
use renewer::{Command, Renewer, Status};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};

/// A temporary value that the client keeps in the store. If the value expires or is removed, the client puts it again as soon
/// as it can. It never takes the key from another owner.
///
/// Dropping it removes the value in the background. A program that is about to exit should call [`Registration::release`], or
/// else the value stays until it expires.
#[derive(Debug)]
#[must_use = "the value is removed when the registration is dropped"]
pub struct Registration {
    commands: mpsc::Sender<Command>,
    status: watch::Receiver<Status>,
    timeout: Duration,
}

impl Group {
    /// Creates a temporary value and its parents, and keeps it. If this process dies, the value expires after `ttl`; 10 s
    /// outlast an election. In a [guarded](Group::guarded) group, the registration ends with the lock.
    ///
    /// After a crash, the key still belongs to the previous process. So this call waits for up to `ttl` plus the timeout.
    ///
    /// ```no_run
    /// # async fn example(store: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
    /// let ttl = std::time::Duration::from_secs(10);
    /// let registration = store.register("services.web.a", "10.0.0.1:80", ttl).await?;
    /// // ...
    /// registration.set("draining").await?;
    /// registration.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Group::put_temp`]. `NotOwner` also means that this client has another registration of the key.
    pub async fn register(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Registration, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        let value = Bytes::copy_from_slice(value.as_ref());
        ttl_ms(ttl)?;
        let deadline = self.deadline();
        let Some(permit) = KeyPermit::take(self, &key, self.timeout).await else {
            let message =
                format!("this client already uses {}; release that first", String::from_utf8_lossy(&key));
            return Err(Error::refused_with(Code::NotOwner, &message));
        };
        let renewer = Renewer::new(self, key, value, ttl, permit);
        let (commands, received) = mpsc::channel(1);
        let mut registration = Registration { commands, status: renewer.subscribe(), timeout: self.timeout };
        self.handle.shared().runtime.spawn(renewer.run(received));
        registration.first_put(deadline, ttl).await?;
        Ok(registration)
    }
}

impl Registration {
    /// Returns whether the value is in the store, as far as the renewals show.
    pub fn is_registered(&self) -> bool {
        self.status.borrow().is_valid()
    }

    /// Waits until the registration is lost, and returns the cause: a renewal found the key gone, or none has succeeded for
    /// 90 % of the TTL. The client registers again by itself. Cancel safe.
    pub async fn lost(&self) -> Error {
        let mut status = self.status.clone();
        let losses_before = status.borrow().losses;
        loop {
            let now = status.borrow_and_update().clone();
            let valid_until = match now.valid_until {
                Some(valid_until) if now.losses == losses_before => valid_until,
                _ => return now.failure.unwrap_or_else(task_ended),
            };
            if !now.is_valid() {
                return renewer::overdue();
            }
            tokio::select! {
                () = sleep_until(valid_until) => {}
                Ok(()) = status.changed() => {}
            }
        }
    }

    /// Waits until the value is in the store, for example after [`Registration::lost`]. Cancel safe.
    ///
    /// # Errors
    /// `Refused` with `Fenced` if the registration was released, or was guarded and has ended with its lock.
    pub async fn registered(&self) -> Result<(), Error> {
        let is_registered = self.status.clone().wait_for(Status::is_valid).await.is_ok();
        if is_registered { Ok(()) } else { Err(self.why_ended()) }
    }

    /// Replaces the value, for example with "draining".
    ///
    /// # Errors
    /// See [`Group::put_temp`]. If the store refuses the value, the previous one stays. After an outage or `NotOwner`, the
    /// client keeps trying to put the new one.
    pub async fn set(&self, value: impl AsRef<[u8]>) -> Result<(), Error> {
        let value = Bytes::copy_from_slice(value.as_ref());
        self.send_command(|reply| Command::Set(value, reply)).await
    }

    /// Removes the value, unless another owner has the key by now. The registration then counts as lost for good.
    ///
    /// # Errors
    /// `DidNotHappen` or `OutcomeUnknown`: the value is no longer renewed, and expires.
    pub async fn release(&self) -> Result<(), Error> {
        let Ok(released) = timeout(self.timeout, self.send_command(Command::Release)).await else {
            return Err(Error::outcome_unknown(
                Reason::Timeout,
                "the removal of the value got no answer in time",
            ));
        };
        match released {
            // The registration has already ended.
            Err(error) if error.code() == Some(Code::Fenced) => Ok(()),
            result => result,
        }
    }

    async fn send_command(&self, command: impl FnOnce(renewer::Reply) -> Command) -> Result<(), Error> {
        let (reply, answer) = oneshot::channel();
        // If the task has ended, this drops the reply.
        let _ = self.commands.send(command(reply)).await;
        answer.await.unwrap_or_else(|_| Err(self.why_ended()))
    }

    fn why_ended(&self) -> Error {
        let failure = self.status.borrow().failure.clone();
        failure.filter(|error| error.code() == Some(Code::Fenced)).unwrap_or_else(task_ended)
    }

    async fn first_put(&mut self, deadline: Instant, ttl: Duration) -> Result<(), Error> {
        while self.status.changed().await.is_ok() {
            let status = self.status.borrow_and_update().clone();
            if status.valid_until.is_some() {
                return Ok(());
            }
            let Some(error) = status.failure else { return Ok(()) };
            let is_taken = error.code() == Some(Code::NotOwner);
            let may_wait = is_taken && Instant::now() < deadline + ttl
                || retry::is_transient(&error) && Instant::now() < deadline;
            if !may_wait {
                return Err(error);
            }
        }
        Err(self.why_ended())
    }
}
