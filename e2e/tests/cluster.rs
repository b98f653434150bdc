//! Tests on clusters of real processes. All of them are in one program, because linking many programs takes longer than
//! running the tests.

mod cluster {
    mod any_address;
    mod bad_input;
    mod bench_suite;
    mod command_line;
    mod console;
    mod console_command;
    mod credentials_commands;
    mod destroy_group;
    mod election;
    mod errors;
    mod external;
    mod false_alarm;
    mod foreign_cluster;
    mod forwarding;
    mod forwarding_faults;
    mod graceful_stop;
    mod hanging_leader;
    mod hanging_node;
    /// The HTTP API, through curl.
    mod http {
        mod contract;
        pub mod curl;
        mod faults;
        mod keys;
        mod locks;
        mod protection;
        mod refusals;
        mod watches;
    }
    mod integrity;
    mod kill_leader;
    /// The examples in `client/examples`, and grpcurl. `e2e/languages.sh` installs them.
    mod languages {
        mod credentials;
        mod errors;
        mod grpcurl;
        mod large;
        mod once;
        mod owners;
    }
    mod locks;
    mod lost_disk;
    mod membership;
    mod memory;
    mod older_copy;
    mod once;
    mod open_files;
    mod overload;
    mod partition;
    mod plain_client;
    mod released_client;
    mod released_output;
    mod released_programs;
    mod restart_all;
    mod security {
        mod audit;
        pub mod callers;
        mod limits;
        mod renewal;
        mod rights;
        mod tokens;
        mod transport;
    }
    mod smoke;
    mod snapshot;
    mod temp;
    mod tour;
    mod transfer;
    mod upgrade;
    mod watch_concurrent_writes;
    mod watch_every_node_lost;
    mod watch_history_gone;
    mod watch_leader_lost;
    mod watch_return;
    mod watching;
}
