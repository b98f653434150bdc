//! See [`dtkv_e2e::programs::security_cost`].

fn main() -> impl std::process::Termination {
    dtkv_e2e::programs::security_cost::main()
}
