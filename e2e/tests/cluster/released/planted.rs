//! The optimized programs, from which releases and images are made, have none of the mistakes that tests plant.

use anyhow::{Result, ensure};
use dtkv_e2e::cluster::host;
use dtkv_e2e::image::program::has_planted_mistakes;

/// A unit test beside `has_planted_mistakes` shows that it finds them in a node with debug assertions.
#[test]
fn no_program_has_planted_mistakes() -> Result<()> {
    for name in ["dtkv-node", "dtkv-operator", "dtkv", "kubectl-dtkv"] {
        let program = std::fs::read(host::program(name)?)?;
        ensure!(!has_planted_mistakes(&program), "{name} has planted mistakes");
    }
    Ok(())
}
