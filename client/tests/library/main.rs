//! Tests of the client with scripted nodes in the same process.
#![allow(clippy::unwrap_used, reason = "helpers of tests, outside of test functions")]

#[path = "library/admin.rs"]
mod admin;
#[path = "library/calls.rs"]
mod calls;
#[path = "library/clusters.rs"]
mod clusters;
#[path = "library/fake.rs"]
mod fake;
#[path = "library/fake_watch.rs"]
mod fake_watch;
#[path = "library/faults.rs"]
mod faults;
#[path = "library/load.rs"]
mod load;
#[path = "library/locks.rs"]
mod locks;
#[path = "library/once.rs"]
mod once;
#[path = "library/owners.rs"]
mod owners;
#[path = "library/silence.rs"]
mod silence;
#[path = "library/watches.rs"]
mod watches;
