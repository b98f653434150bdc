//! Features that only the library for Go has.

use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_e2e::cluster::host;
use dtkv_e2e::languages::{Language, bundles};

#[tokio::test]
async fn the_recipe_tests_a_program_against_a_node_of_its_own() -> Result<()> {
    host::needs("the library for Go");
    if !Language::selected()?.contains(&Language::Go) {
        return Ok(());
    }
    let ports = free_ports(8)?;
    let row = ports.windows(3).find(|ports| ports[0] + 2 == ports[2]).context("no three ports in a row")?;
    let programs = host::program_directory()?.display().to_string();
    let command = format!("counter.test -test.v -port {}", row[0]);
    let output = Language::Go.start(&bundles()?, &command, &[("PATH", &programs)])?.exit().await?;
    ensure!(output.code == Some(0) && output.stdout.contains("PASS: TestNoIncrementIsLost"), "{output:?}");
    Ok(())
}
