//! See [`dtkv_e2e::programs::test_cluster`].

fn main() -> impl std::process::Termination {
    dtkv_e2e::programs::test_cluster::main()
}
