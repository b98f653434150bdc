//! Generates the node-to-node protocol and the storage records without `protoc`, and lists the files of the console.

use std::path::{Path, PathBuf};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let descriptors = protox::compile(["dtkv/peer/v1/peer.proto"], ["proto"])?;
    tonic_prost_build::configure()
        .bytes(".")
        .codec_path("crate::peer_codec::PeerCodec")
        .compile_fds(descriptors)?;
    // In a separate directory, because they use the peer messages that were generated above.
    let out = PathBuf::from(std::env::var("OUT_DIR")?).join("storage");
    std::fs::create_dir_all(&out)?;
    let descriptors = protox::compile(["dtkv/storage/v1/storage.proto"], ["proto"])?;
    tonic_prost_build::configure()
        .extern_path(".dtkv.peer.v1", "crate::peer_v1")
        .out_dir(out)
        .build_client(false)
        .build_server(false)
        .compile_fds(descriptors)?;
    println!("cargo:rerun-if-changed=proto");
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
