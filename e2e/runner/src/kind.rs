//! Kinds of tests. The kind determines when a test runs, how many run concurrently, and whether it may be repeated.

use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Unit, property and simulation tests, and all others that need no cluster.
    Process,
    /// Tests on clusters of store nodes, each a separate process.
    Store,
    /// Tests on the shared Kubernetes cluster.
    Kubernetes,
    /// Tests that break machines or the control plane of the shared Kubernetes cluster.
    KubernetesAlone,
}

/// The package with the tests on clusters and Kubernetes.
pub const END_TO_END: &str = "dtkv-e2e";

impl Kind {
    /// The kind of a test, determined by its package, test program and module.
    pub fn of(package: &str, program: &str, test: &str) -> Kind {
        match (package, program) {
            (END_TO_END, "cluster") => Kind::Store,
            (END_TO_END, "kubernetes") if test.contains("::alone::") => Kind::KubernetesAlone,
            (END_TO_END, "kubernetes") => Kind::Kubernetes,
            _ => Kind::Process,
        }
    }

    /// Name of the kind in the report.
    pub fn title(self) -> &'static str {
        match self {
            Kind::Process => "unit, property and simulation tests",
            Kind::Store => "clusters of store nodes",
            Kind::Kubernetes => "on Kubernetes",
            Kind::KubernetesAlone => "on Kubernetes, one at a time",
        }
    }

    /// Number of tests to run concurrently. Most tests that take long spend their time waiting.
    pub fn at_once(self, cores: usize) -> usize {
        match self {
            Kind::Process => 3 * cores,
            Kind::Store => cores + cores / 2,
            Kind::Kubernetes => 2 * cores,
            Kind::KubernetesAlone => 1,
        }
    }

    /// Time limit after which a test is killed. Randomized tests take longer by the factor for their `seeds`.
    pub fn time_max(self, seeds: u32) -> Duration {
        Duration::from_secs(match self {
            Kind::Process => 600 * u64::from(seeds),
            Kind::Store => 600,
            Kind::Kubernetes | Kind::KubernetesAlone => 1_500,
        })
    }

    /// Whether a busy machine can cause a failure.
    pub fn depends_on_the_machine(self) -> bool {
        self != Kind::Process
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tests_on_real_clusters_may_be_repeated() {
        let kind = |package, program, test| Kind::of(package, program, test);
        assert_eq!(kind("dtkv-e2e", "cluster", "cluster::locks::x"), Kind::Store);
        assert_eq!(kind("dtkv-e2e", "kubernetes", "kubernetes::store::x"), Kind::Kubernetes);
        assert_eq!(kind("dtkv-e2e", "kubernetes", "kubernetes::alone::faults::x"), Kind::KubernetesAlone);
        for (package, program) in [("dtkv-e2e", "dtkv_e2e"), ("dtkv-node", "store"), ("dtkv-node", "cluster")]
        {
            assert_eq!(kind(package, program, "alone::x"), Kind::Process);
            assert!(!kind(package, program, "x").depends_on_the_machine());
        }
    }
}
