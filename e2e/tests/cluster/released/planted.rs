//! The optimized programs, from which releases and images are made, have none of the mistakes that tests plant.

use anyhow::{Result, ensure};
use dtkv_e2e::cluster::host;
use dtkv_e2e::image::Layer;
use dtkv_e2e::image::program::{add_program, has_planted_mistakes};

#[test]
fn no_program_has_planted_mistakes() -> Result<()> {
    host::needs("optimized programs");
    if cfg!(debug_assertions) && host::program_directory()? == host::build_directory()? {
        println!("skipped: DTKV_BIN_DIR does not name a directory with optimized programs");
        return Ok(());
    }
    for name in ["dtkv-node", "dtkv-operator", "dtkv"] {
        let program = std::fs::read(host::program(name)?)?;
        ensure!(!has_planted_mistakes(&program), "{name} has planted mistakes");
    }
    Ok(())
}

/// Also shows that the test above can fail.
#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs a node with debug assertions: run it without --release")]
fn a_node_with_planted_mistakes_gets_into_no_image() -> Result<()> {
    let node = host::build_directory()?.join("dtkv-node");
    let added = add_program(&mut Layer::default(), &node, "/usr/bin/dtkv-node");
    let is_refused =
        added.as_ref().is_err_and(|error| error.to_string().contains("mistakes that tests plant"));
    ensure!(is_refused, "{added:?}");
    Ok(())
}
