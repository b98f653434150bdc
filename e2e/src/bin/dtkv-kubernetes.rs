//! See [`dtkv_e2e::programs::kubernetes`].

fn main() -> impl std::process::Termination {
    dtkv_e2e::programs::kubernetes::main()
}
