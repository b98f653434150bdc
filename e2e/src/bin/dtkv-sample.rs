//! See [`dtkv_e2e::programs::sample`].

fn main() -> impl std::process::Termination {
    dtkv_e2e::programs::sample::main()
}
