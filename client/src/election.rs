//! Leader election with a published value.
//!
//! The libraries of all languages share the layout: an election is a directory with the lock `KEY.lock`, and the winner's
//! value in the temporary node `KEY.leader-TOKEN`.

use crate::answer::{ListOptions, Node};
use crate::cache::{Cache, Snapshot};
use crate::check::check;
use crate::error::Error;
use crate::group::Group;
use crate::lock::LockGuard;
use crate::packed::{Kind, Op};
use crate::registration::Registration;
use crate::retry;
use crate::token::LockToken;
use crate::v1::Code;
use bytes::Bytes;
use futures::TryStreamExt;
use std::time::Duration;

const LOCK_SUFFIX: &[u8] = b".lock";
const LEADER_INFIX: &[u8] = b".leader-";

/// The winner of an election, as others see it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leader {
    /// The value that the leader has published, such as its address.
    pub value: Bytes,
    /// The leader's fencing token, which is higher than that of every earlier leader.
    pub token: u64,
}

/// The leadership of this client in an election. Dropping it resigns in the background; see [`LockGuard`].
#[derive(Debug)]
#[must_use = "the leader resigns when this is dropped"]
pub struct Elected {
    announcement: Registration,
    lock: LockGuard,
}

/// Follows the leader of an election. Like a [`Cache`], it never stops trying.
#[derive(Clone, Debug)]
pub struct Observer {
    election: Bytes,
    cache: Cache,
    /// The leader that [`Observer::changed`] compares with.
    seen: Option<Leader>,
}

impl Group {
    /// Waits like [`Group::acquire`] until this client leads, and publishes `value`. The key is a directory within one
    /// partition. Candidates in Rust, Go, Python and Java can take part in one election.
    ///
    /// ```no_run
    /// # async fn schedule(_: dtkv_client::Group) {}
    /// # async fn example(store: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
    /// let elected = store.elect("scheduler", "10.0.0.1:80", std::time::Duration::from_secs(10)).await?;
    /// tokio::select! {
    ///     () = schedule(store.guarded(elected.token())) => elected.release().await?,
    ///     cause = elected.lost() => eprintln!("no longer the leader: {cause}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Group::acquire`] and [`Group::put_temp`].
    pub async fn elect(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Elected, Error> {
        let key = key.as_ref();
        let value = value.as_ref();
        // Validate the value now, and not only after winning, which may take days.
        check(&Op::new(Kind::Put, key, value).allow_empty(self.allow_empty))?;
        loop {
            let lock = self.acquire([key, LOCK_SUFFIX].concat(), ttl).await?;
            let token = lock.token().fencing_token().to_string();
            let leader_key = [key, LEADER_INFIX, token.as_bytes()].concat();
            match self.guarded(lock.token()).register(leader_key, value, ttl).await {
                Ok(announcement) => return Ok(Elected { announcement, lock }),
                Err(error) if error.code() == Some(Code::Fenced) || retry::is_transient(&error) => {
                    tracing::warn!(%error, "cannot publish the value of a leader; entering the election again");
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the leader of an election; `None` while there is none.
    ///
    /// # Errors
    /// See [`Group::list`].
    pub async fn leader(&self, key: impl AsRef<[u8]>) -> Result<Option<Leader>, Error> {
        let key = key.as_ref();
        let nodes: Vec<Node> = match self.list_all(key, ListOptions::default()).try_collect().await {
            Err(error) if error.code() == Some(Code::NotFound) => return Ok(None),
            listed => listed?,
        };
        let values = nodes.iter().filter_map(|node| Some((&node.key, node.value.as_ref()?)));
        Ok(find_leader(key, values))
    }

    /// Follows the leader of an election, without taking part.
    ///
    /// # Errors
    /// See [`Group::cache`].
    pub async fn observe(&self, key: impl AsRef<[u8]>) -> Result<Observer, Error> {
        let election = Bytes::copy_from_slice(key.as_ref());
        let cache = self.cache(&election).await?;
        let seen = find_leader(&election, cache.snapshot().iter());
        Ok(Observer { election, cache, seen })
    }
}

impl Elected {
    /// Returns the grant, for [`Group::guarded`] and for other systems that check fencing tokens.
    pub fn token(&self) -> &LockToken {
        self.lock.token()
    }

    /// Returns whether this client still leads, by the clock of this machine.
    pub fn is_leader(&self) -> bool {
        self.lock.is_held()
    }

    /// Waits until the leadership is lost, and returns the cause. See [`LockGuard::lost`].
    pub async fn lost(&self) -> Error {
        self.lock.lost().await
    }

    /// Replaces the published value.
    ///
    /// # Errors
    /// `Refused` with `Fenced` if this client no longer leads. See also [`Registration::set`].
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.announcement.set(value).await
    }

    /// Resigns.
    ///
    /// # Errors
    /// See [`LockGuard::release`].
    pub async fn release(self) -> Result<(), Error> {
        let withdrawn = self.announcement.release().await;
        if withdrawn.as_ref().is_err_and(retry::is_transient) {
            // The timeout has passed, so the lock is released in the background.
            return withdrawn;
        }
        self.lock.release().await.and(withdrawn)
    }
}

impl Observer {
    /// Returns the current leader; `None` while there is none.
    pub fn leader(&self) -> Option<Leader> {
        self.leader_in(&self.cache.snapshot())
    }

    /// Waits until the leader or its value differs from that at the start, or from what this method last returned. Cancel safe.
    pub async fn changed(&mut self) -> Option<Leader> {
        loop {
            let snapshot = self.cache.changed().await;
            let leader = self.leader_in(&snapshot);
            if leader != self.seen {
                self.seen.clone_from(&leader);
                return leader;
            }
        }
    }

    /// See [`Cache::behind`].
    pub fn behind(&self) -> Option<Error> {
        self.cache.behind()
    }

    fn leader_in(&self, snapshot: &Snapshot) -> Option<Leader> {
        find_leader(&self.election, snapshot.iter())
    }
}

/// Finds the leader with the highest fencing token, because the temporary node of a crashed leader can outlast its
/// lock.
fn find_leader<'a>(election: &[u8], values: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Option<Leader> {
    let announced = values.filter_map(|(key, value)| {
        let digits = key.strip_prefix(election)?.strip_prefix(LEADER_INFIX)?;
        let token = str::from_utf8(digits).ok()?.parse().ok()?;
        Some(Leader { value: value.clone(), token })
    });
    announced.max_by_key(|leader| leader.token)
}
