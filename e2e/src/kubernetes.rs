//! Kubernetes clusters for tests: either a cluster on this machine, with a control plane and nodes that run kubelet,
//! containerd, runc and kube-proxy, or an existing cluster.
//!
//! Three processes manage a cluster on this machine:
//! 1. The *guard* runs in the namespaces of the machine. It creates certificates and configuration, forwards a loopback
//!    port to the API server, and cleans up at the end.
//! 2. Its child, the *init*, is the first process of new PID, mount and network namespaces. All processes of the
//!    cluster run in these namespaces, and the kernel kills them when the init exits.
//! 3. The *supervisor*, a child of the init, starts the components and restarts them when they exit.
//!
//! Each process holds a pipe from its parent and exits when that pipe closes. So nothing is left behind when one of
//! them, or the program that started the guard, is killed.
//!
//! The network of the cluster is isolated from that of the machine. Programs reach it through the port of the API
//! server (`kubectl exec`, `port-forward` and `logs`), or by entering the network of a node ([`Kubernetes::inside`]).

mod aging;
mod bucket;
mod certificates;
mod cgroup;
mod cleanup;
mod component;
mod config;
mod faults;
mod forward;
mod guard;
mod init;
mod layout;
mod local;
mod machine_objects;
pub mod managed;
mod namespace;
mod network;
mod prepare;
mod ready;
mod resizer;
mod shared;
mod supervisor;
pub mod tools;
mod watch;

pub use bucket::Bucket;
pub use component::Component;
pub use guard::run as run_guard;
pub use init::run as run_init;
pub use layout::{Running, Settings, State};
pub use local::{Options, down, up, wait_running};
pub use machine_objects::{HOSTNAME, MachineObjects};
pub use namespace::{Namespace, is_pod_ready};
pub use ready::is_ready as is_node_ready;
pub use shared::{Kubernetes, PREPARED, Start};
pub use supervisor::run as run_supervisor;
