//! See [`dtkv_e2e::programs::idle_groups`].

fn main() -> impl std::process::Termination {
    dtkv_e2e::programs::idle_groups::main()
}
