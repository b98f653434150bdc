//! Tests on clusters of real processes. All of them are in one program, because linking many programs takes longer than
//! running the tests.
//!
//! The tests in `disks`, `faults`, `limits`, `owners` and `watches` use a keyspace, because users do. Each of these modules
//! also has a test on a numbered group.

mod cluster {
    /// How clients find nodes, and what they do when an address leads elsewhere.
    mod addresses {
        mod any_address;
        mod external;
        mod foreign_cluster;
    }
    /// Backups, restores and revivals.
    mod backups {
        pub mod command;
        mod create;
        mod last_copies;
        mod object_store;
        pub mod restore;
        mod revive;
    }
    /// The command line.
    mod commands {
        mod bench_suite;
        mod console;
        mod credentials;
        mod following;
        mod hanging_node;
        mod moving_in;
        mod nginx;
        mod one_moment;
        mod output;
        mod tour;
        mod transfer;
    }
    mod console;
    /// Replicas whose stored state is old, damaged or lost.
    mod disks {
        mod full;
        mod integrity;
        mod lost_disk;
        mod older_copy;
        mod snapshot;
    }
    mod empty_values;
    /// Nodes that are killed, paused, stopped or cut off while clients write.
    mod faults {
        mod broken_link;
        mod false_alarm;
        mod graceful_stop;
        mod hanging_leader;
        mod kill_leader;
        mod once;
        mod partition;
        mod restart_all;
    }
    /// The administration of groups.
    mod groups {
        mod convergence;
        mod destroy;
        mod generations;
        mod membership;
        mod rebalance;
        mod transfer;
    }
    /// The gRPC contract.
    mod grpc {
        mod bad_input;
        pub mod errors;
        mod forwarding;
        mod forwarding_faults;
        mod smoke;
    }
    /// The history of keyspaces, and changes in one step.
    mod history {
        mod calls;
        mod commands;
        mod pages;
        mod settings;
        mod unrecoverable;
        mod way_back;
    }
    /// The HTTP API.
    mod http {
        mod contract;
        pub mod curl;
        mod faults;
        mod history;
        mod keys;
        mod locks;
        mod nodejs;
        mod owners;
        mod protection;
        pub mod proxy;
        mod refusals;
        mod transfer;
        mod watches;
    }
    /// Keyspaces and their catalog.
    mod keyspaces {
        mod admin;
        mod backups;
        mod catalog;
        mod client;
        mod commands;
        mod growth;
        mod isolation;
        mod limits;
        mod lost_shards;
        mod plain;
        pub mod rates;
        mod replica_counts;
        mod rights;
        mod split_recovery;
        mod splits;
        mod stored_limits;
    }
    /// The libraries for Go, Python and Java, their examples, and grpcurl. `e2e/tools/languages.sh` installs them.
    mod languages {
        mod addresses;
        mod caches;
        mod calls;
        mod credentials;
        mod examples;
        mod faults;
        mod features;
        mod go;
        mod grpcurl;
        mod java;
        mod owners;
        mod proxies;
        mod python;
        mod reach;
        mod recipes;
        mod rust;
        mod scenario;
        mod splits;
        mod watches;
        mod workload;
    }
    /// Nodes at the limits of their resources.
    mod limits {
        mod cgroup;
        mod memory;
        mod open_files;
        mod overload;
    }
    /// `dtkv mirror`.
    mod mirror {
        mod model;
        mod outages;
        mod safety;
        mod sites;
        mod takeover;
        mod writes;
    }
    /// Temporary nodes, locks and elections.
    mod owners {
        mod election;
        mod locks;
        mod temp;
    }
    mod plain_client;
    /// Checks of a release: it keeps every interface of earlier releases, and contains no planted mistake.
    mod released {
        mod client;
        mod output;
        mod planted;
        mod programs;
    }
    /// TLS, tokens, rights and the audit.
    mod security {
        mod audit;
        pub mod callers;
        mod company;
        mod limits;
        mod people;
        mod renewal;
        mod revocation;
        mod rights;
        mod tokens;
        mod transport;
        mod withdrawal;
    }
    mod upgrade;
    /// Watches while nodes fail.
    mod watches {
        mod concurrent_writes;
        mod every_node_lost;
        mod history_gone;
        mod leader_lost;
        mod recording;
        mod rolling_restart;
    }
}
