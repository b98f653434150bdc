//! See [`dtkv_e2e::programs::image`].

fn main() -> impl std::process::Termination {
    dtkv_e2e::programs::image::main()
}
