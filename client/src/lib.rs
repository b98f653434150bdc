//! The Rust client of DtKV, a sharded key-value store that replicates with Raft.
//!
//! Add the crate and [Tokio](https://tokio.rs) to `Cargo.toml`:
//!
//! ```toml
//! [dependencies]
//! dtkv-client = { path = "client" }        # or git = "…", from DtKV's repository
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! A program that writes a value and reads it back:
//!
//! ```no_run
//! use dtkv_client::{Client, Error};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Error> {
//!     let client = Client::connect(["127.0.0.1:9332"]).await?;
//!     // Created with `dtkv keyspace create config`.
//!     let config = client.keyspace("config");
//!     config.mkdir("app").await?;
//!     config.put("app.port", "8080").await?;
//!     println!("app.port is {:?}", config.get_text("app.port").await?);
//!     Ok(())
//! }
//! ```
//!
//! A keyspace is a tree of keys: `app.port` is the node `port` in the directory `app`. It has one or more shards, and
//! each is a group with its own Raft log. The first segments of a key, its partition, choose the shard. Operations on one
//! partition are ordered, and transactions and guards stay within one. By default, the whole keyspace is one partition.
//! [`Client::group`] returns a numbered group instead; both have the type [`Group`].
//!
//! One endpoint is enough. The client finds the other nodes and the leader of each shard, follows leaders when they
//! change, and reconnects. [`Client`] and [`Group`] are cheap to clone and can be shared between tasks. The client
//! sends concurrent calls together, so make many calls at once for a high throughput.
//!
//! # Keys above the partitions
//!
//! A key with fewer segments than a partition is *above the partitions*. With partitions of two segments, `users.ann.cart`
//! is in the partition `users.ann`, and `users` is above the partitions. Such a key is a directory that exists while
//! something is below it. It can span shards, so it has no index, and changes below it are ordered only within a partition.
//!
//! # Services
//! | need | call |
//! |---|---|
//! | configuration that stays current, also as a struct with the feature `serde` | [`Group::cache`] |
//! | discovery | [`Group::register`], and a cache of the directory |
//! | mutual exclusion | [`Group::acquire`] |
//! | one leader, whom others can find | [`Group::elect`], [`Group::observe`] |
//! | every change, also across restarts | [`Group::watch_writes`] |
//!
//! # Errors
//! Every [`Error`] states whether the request can have taken effect:
//!
//! ```no_run
//! # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
//! use dtkv_client::{ErrorKind, v1::Code};
//!
//! match config.put("app.port", "8080").await {
//!     Ok(written) => println!("written at index {}", written.index),
//!     Err(error) => match error.kind() {
//!         // The store refused the operation. Nothing has changed.
//!         ErrorKind::Refused(Code::ParentDirNotExists) => drop(config.mkdir("app").await?),
//!         ErrorKind::Refused(code) => println!("refused with {code:?}"),
//!         // The request breaks a limit or a rule. Change it.
//!         ErrorKind::InvalidRequest => println!("invalid: {error}"),
//!         // The write was not applied. It is safe to try again.
//!         ErrorKind::DidNotHappen => println!("not written: {error}"),
//!         // The write may have been applied, or may still be. Write again only under a condition.
//!         ErrorKind::OutcomeUnknown => println!("perhaps written: {error}"),
//!     },
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The client retries reads and writes until the deadline of the call, 5 s by default. A write that is sent again is
//! still applied only once: the client numbers its writes, and the store remembers the numbers. A write fails with an
//! unknown outcome only if the deadline passes before the answer arrives, or if the store no longer remembers its
//! number. [`ClientBuilder::exactly_once`] disables this.
//!
//! A client stays with the cluster that it reached first. If all its known addresses lead to another cluster, calls and
//! watches fail with the reason `ClusterMismatch`. It follows only to a cluster that was restored from a backup of its own.
//!
//! # Compare-and-set
//! A condition on the update index also detects that the same value was written again:
//!
//! ```no_run
//! # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
//! use dtkv_client::{CasOutcome, Expect, New};
//!
//! let node = config.get("app.leader").await?;
//! let expect = node.map_or(Expect::Absent, |node| Expect::Index(node.update_index));
//! match config.compare_and_set("app.leader", expect, New::Value(b"me")).await? {
//!     CasOutcome::Swapped { index } => println!("leader since index {index}"),
//!     CasOutcome::Mismatch { .. } => println!("another client was faster"),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Stale reads
//! A read returns every write that was acknowledged before it began. [`Consistency`] offers two cheaper reads. A stale
//! read is answered by any replica:
//!
//! ```no_run
//! # async fn example(client: dtkv_client::Client) -> Result<(), dtkv_client::Error> {
//! use dtkv_client::Consistency;
//!
//! let stale = client.keyspace("config").with_consistency(Consistency::Stale);
//! let answer = stale.read("app.port").await?;
//! println!("state at index {}, at most {:?} ms old", answer.index, answer.lag_ms);
//! # Ok(())
//! # }
//! ```
//!
//! # Listing
//! ```no_run
//! # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
//! use dtkv_client::ListOptions;
//! use futures::TryStreamExt;
//!
//! let options = ListOptions { keys_only: true, ..ListOptions::default() };
//! let mut nodes = config.list_all("app", options);
//! while let Some(node) = nodes.try_next().await? {
//!     println!("{}", String::from_utf8_lossy(&node.key));
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Temporary nodes
//! A node with a TTL belongs to the client that created it, and expires unless the client renews it:
//!
//! ```no_run
//! # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
//! use std::time::Duration;
//!
//! let ttl = Duration::from_secs(30);
//! config.put_temp("node.a", "10.0.0.1", ttl).await?;
//! // Renews everything that this client owns in the keyspace, until `alive` is dropped.
//! let alive = config.keep_alive_every(ttl / 3, ttl)?;
//! println!("the node may have expired: {}", alive.lost().await);
//! # Ok(())
//! # }
//! ```
//!
//! # Locks
//! A lock is granted to one holder at a time, in the order of their requests, and expires unless it is renewed. Each grant
//! has a fencing token. Writes that name the token ([`Group::guarded`]) fail once another client has the lock.
//! [`Group::acquire`] renews a lock in the background; with [`Group::lock`], the program does that itself.
//!
//! # Watches
//! [`Group::watch`] returns the latest state of a key after each change, [`Group::watch_events`] every change at or
//! below a key. If a node or connection fails, both continue on another node.
//!
//! ```no_run
//! # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
//! let mut port = config.watch("app.port");
//! while let Some(value) = port.next().await?.value() {
//!     println!("listen on {}", String::from_utf8_lossy(value));
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Transactions
//! ```no_run
//! # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
//! use dtkv_client::{Compare, Relation, TxnOp};
//!
//! let done = config
//!     .txn()
//!     .when(Compare::value("account.a", Relation::Equal, "10"))
//!     .then(TxnOp::put("account.a", "5"))
//!     .then(TxnOp::put("account.b", "5"))
//!     .or_else(TxnOp::get("account.a"))
//!     .commit()
//!     .await?;
//! println!("moved: {}, at index {}", done.succeeded, done.index);
//! # Ok(())
//! # }
//! ```
//!
//! # Callbacks instead of futures
//! [`Group::submit`] sends an operation without a future or a task, and calls a closure with the result. The number of
//! operations in flight is limited; [`Group::ready`] waits until another one is allowed.
//!
//! ```no_run
//! # async fn example(config: dtkv_client::Group) {
//! use dtkv_client::packed::{Kind, Op};
//!
//! for i in 0..1_000_000 {
//!     config.ready().await;
//!     let key = format!("bench.k{i}");
//!     config.submit(&Op::new(Kind::Put, key.as_bytes(), b"value"), |result| {
//!         if let Err(error) = result {
//!             eprintln!("{error}");
//!         }
//!     });
//! }
//! # }
//! ```
//!
//! # Administration
//! [`Client::admin`] has a typed call for every administrative operation, and larger steps that are safe to repeat:
//!
//! ```no_run
//! # async fn example() -> Result<(), dtkv_client::Error> {
//! use dtkv_client::{Client, admin::ClusterInit};
//!
//! let nodes = ["10.0.0.1:9332", "10.0.0.2:9332", "10.0.0.3:9332"];
//! let client = Client::connect(nodes).await?;
//! let made = client.admin().cluster_init(ClusterInit::new(8, 3), |step| println!("{step:?}")).await?;
//! println!("cluster {} with groups 1 to 8", made.cluster_id);
//! # Ok(())
//! # }
//! ```

#![warn(missing_docs)]

pub mod admin;
mod answer;
mod cache;
mod channel;
mod check;
mod client;
mod dispatch;
mod election;
mod group;
pub mod history;
mod key_permit;
mod lock;
pub mod names;
pub mod placement;
pub mod plan;
mod registration;
mod retry;
mod route;
#[doc(hidden)]
pub mod scan;
pub mod selection;
mod temp;
mod token;
mod txn;
mod watch;

#[doc(inline)]
pub use dtkv_contract::{Node, limits, packed, v1};
#[doc(hidden)]
pub use dtkv_contract::{cluster_id, cost, key, keyspace, metadata};
use dtkv_text::error;
#[doc(inline)]
pub use dtkv_text::error::{Error, ErrorKind};
#[doc(inline)]
pub use dtkv_text::explain;
#[doc(hidden)]
pub use dtkv_text::{input, text, url_token};

pub use answer::{
    BatchRead, BatchWritten, CasOutcome, Expect, ListOptions, Made, MkdirOptions, New, OpAnswer, OpResult,
    Owned, Page, PutOptions, ReadAnswer, RemoveOptions, Removed, Renewed, Written,
};
#[cfg(feature = "serde")]
pub use cache::DeserializeError;
pub use cache::{Cache, Snapshot};
pub use channel::credentials::Secrets;
#[doc(hidden)]
pub use client::links::HttpLink;
pub use client::{Client, ClientBuilder};
pub use election::{Elected, Leader, Observer};
pub use group::Group;
pub use lock::{AcquireOptions, AutoRenewalLock, Leadership, Lock, LockGuard, LockState};
pub use registration::Registration;
pub use temp::keep_alive::{KeepAlive, KeepAliveStatus};
pub use token::LockToken;
pub use txn::{Compare, Relation, Txn, TxnDone, TxnOp};
pub use v1::Consistency;
#[doc(hidden)]
pub use watch::feed;
pub use watch::{
    Change, Event, EventKind, EventWatch, EventWatchBuilder, Presence, Resync, State, StateWatch,
    StateWatchOptions, Update, WatchCursor, Write, WriteWatch,
};
