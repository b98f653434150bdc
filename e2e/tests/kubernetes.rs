//! Tests on Kubernetes. They share one cluster, and each test has a separate namespace. Requires root and the programs
//! that `e2e/kubernetes/install.sh` installs, unless `DTKV_KUBECONFIG` names an existing cluster.

mod kubernetes {
    /// Tests that break machines, the control plane or the CRDs, which all other tests need. The test runner recognizes
    /// them by the name of this module.
    mod alone {
        mod charts;
        mod comes_back;
        mod cut_off;
        mod long {
            mod tear_down;
            mod upgrade;
        }
        mod machine_objects;
        mod machines;
    }
    mod cluster;
    mod long {
        mod languages;
        mod storage_class;
    }
    mod operator_day_two;
    mod operator_deleted_claims;
    mod operator_disasters;
    mod operator_external;
    mod operator_faults;
    mod operator_labels;
    mod operator_life;
    mod operator_places;
    mod operator_reasons;
    mod operator_refusals;
    mod operator_rollout;
    mod operator_scale;
    mod operator_security;
    mod operator_volumes;
    mod store;
    mod workload;
}
