//! One real node over real sockets, as clients, operators, metrics collectors and people use it.

#[path = "service/cluster_id.rs"]
mod cluster_id;
#[path = "service/connections.rs"]
mod connections;
#[path = "service/cost.rs"]
mod cost;
#[path = "service/dev.rs"]
mod dev;
#[path = "service/discovery.rs"]
mod discovery;
#[path = "service/disk.rs"]
mod disk;
#[path = "service/external.rs"]
mod external;
#[path = "service/harness.rs"]
mod harness;
#[path = "service/health.rs"]
mod health;
#[path = "service/keyspaces.rs"]
mod keyspaces;
#[path = "service/lifecycle.rs"]
mod lifecycle;
#[path = "service/once.rs"]
mod once;
#[path = "service/overload.rs"]
mod overload;
#[path = "service/owned.rs"]
mod owned;
#[path = "service/pipe.rs"]
mod pipe;
#[path = "service/plain_watch.rs"]
mod plain_watch;
#[path = "service/ports.rs"]
mod ports;
#[path = "service/rate_limits.rs"]
mod rate_limits;
#[path = "service/unary.rs"]
mod unary;
#[path = "service/watch.rs"]
mod watch;
