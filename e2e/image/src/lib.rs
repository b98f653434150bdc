//! Container images of locally built programs, as OCI archives that need no registry.
//!
//! An image has one layer with the programs, their shared libraries, and a software bill of materials. Builds are
//! reproducible, so two images with the same digest have the same content.

mod archive;
mod cpp_runtime;
mod debian;
mod directory;
mod layer;
pub mod program;
mod recipe;
mod sbom;

pub use archive::{Image, digest, write_archive};
pub use layer::{Entry, Layer};
pub use recipe::{BUNDLES_IN_IMAGE, Kind, Recipe, tool_cache};
pub use sbom::bill_of_programs;
