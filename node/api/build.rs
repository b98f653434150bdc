//! Lists the files of the console, which the crate embeds.

use std::path::{Path, PathBuf};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let console = PathBuf::from(std::env::var("OUT_DIR")?).join("console.rs");
    std::fs::write(console, format!("&[{}]", console_files("")?.join(",\n")))?;
    println!("cargo:rerun-if-changed=console/src");
    Ok(())
}

/// For each file below this directory of the console, an expression with its path and content.
fn console_files(directory: &str) -> std::io::Result<Vec<String>> {
    let mut files = Vec::new();
    for entry in Path::new("console/src").join(directory).read_dir()? {
        let entry = entry?;
        let path = format!("{directory}{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            files.extend(console_files(&format!("{path}/"))?);
        } else {
            let source = format!(r#"concat!(env!("CARGO_MANIFEST_DIR"), "/console/src/", {path:?})"#);
            files.push(format!("({path:?}, include_bytes!({source}))"));
        }
    }
    files.sort();
    Ok(files)
}
