//! Leadership: detects the loss of a leader, elects the next one, and protects its read lease.
//!
//! A group may be silent for long, so its replicas have no election timers. One failure detector watches the peers for
//! all groups (`peer_liveness`). A replica follows its leader (`leader_view`) until that node is lost or denies that it
//! leads, and only then campaigns (`election`). A node that answers may still have a leader that cannot commit, which
//! followers cannot see. So each leader checks itself, and resigns (`progress`).
//!
//! A read under the lease is linearizable only if no other leader can be elected while the lease lasts. Two rules
//! together ensure that. The leader counts its lease from the time at which it *sent* the requests that a quorum has
//! answered (`quorum_clock`). A follower withholds its vote for a time after it has *accepted* such a request
//! (`vote_hold`), which is later. Every quorum of an election includes a replica of the quorum that confirmed the lease.

pub mod candidacy;
pub mod contact;
pub mod election;
pub(super) mod heartbeat;
pub mod leader_view;
pub mod peer_liveness;
pub(super) mod pin;
pub mod progress;
pub mod quorum_clock;
mod timers;
pub mod vote_hold;
