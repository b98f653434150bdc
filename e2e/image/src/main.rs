//! Builds container images of the programs in this workspace, as OCI archives.

use anyhow::Result;
use clap::Parser;
use dtkv_image::{Kind, Recipe, bill_of_programs, tool_cache};
use std::path::PathBuf;

/// Build container images as OCI archives for `ctr images import`, `docker load`, `podman load`,
/// `skopeo copy oci-archive:` and kind.
///
/// Builds are reproducible: the same programs and libraries result in the same digest. A CycloneDX bill of materials is
/// written next to each archive and included in the image.
#[derive(Debug, Parser)]
#[command(name = "dtkv-image", version)]
struct Arguments {
    /// Images to build
    #[arg(required_unless_present = "bill_of", value_enum)]
    images: Vec<Kind>,
    /// Output directory
    #[arg(short, long, default_value = "images")]
    out: PathBuf,
    /// Directory of the release builds of the programs [default: the directory of dtkv-image]
    #[arg(long)]
    bin_dir: Option<PathBuf>,
    /// Registry and path that precede the image name
    #[arg(long, default_value = "localhost/dtkv")]
    repository: String,
    /// Tag of the images
    #[arg(long, default_value = env!("CARGO_PKG_VERSION"))]
    tag: String,
    /// Source revision for the label org.opencontainers.image.revision
    #[arg(long)]
    revision: Option<String>,
    /// Write only the bills of materials, without shared libraries: for images whose base image lists its own
    #[arg(long)]
    bill_only: bool,
    /// Build no image, and print the bill of materials of these programs: for archives and packages
    #[arg(long, value_name = "PROGRAM", num_args = 1.., conflicts_with_all = ["images", "bill_only"])]
    bill_of: Vec<String>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if !arguments.bill_of.is_empty() {
        let programs: Vec<&str> = arguments.bill_of.iter().map(String::as_str).collect();
        println!("{:#}", bill_of_programs(&arguments.tag, &programs)?);
        return Ok(());
    }
    let own_directory = || Ok(std::env::current_exe()?.parent().map(PathBuf::from).unwrap_or_default());
    let bin_dir = arguments.bin_dir.map_or_else(own_directory, anyhow::Ok)?;
    let recipe = Recipe {
        bin_dir,
        out: arguments.out,
        repository: arguments.repository,
        tag: arguments.tag,
        revision: arguments.revision,
        pause: tool_cache().join("kubernetes/current/bin/pause"),
    };
    for kind in arguments.images {
        if arguments.bill_only {
            println!("{}", recipe.write_bill(kind, &[])?.display());
            continue;
        }
        let written = recipe.write(kind)?;
        println!("{}  {}  {}", written.path.display(), written.reference, written.digest);
    }
    Ok(())
}
