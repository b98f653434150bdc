//! Writes the OCI archive: layout, index, manifest, configuration and layer.

use super::layer::{Layer, USER, gzip};
use anyhow::{Context, Result};
use aws_lc_rs::digest::SHA256;
use flate2::Compression;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Content and metadata of an image.
#[derive(Clone, Debug)]
pub struct Image {
    /// Full name, like `localhost/dtkv/node:0.1.0`.
    pub reference: String,
    pub layer: Layer,
    /// Program and arguments that containers start.
    pub entrypoint: Vec<String>,
    /// `org.opencontainers.image.*`.
    pub labels: BTreeMap<String, String>,
}

struct Blob {
    digest: String,
    bytes: Vec<u8>,
}

impl Blob {
    fn new(bytes: Vec<u8>) -> Blob {
        Blob { digest: digest(&bytes), bytes }
    }

    fn json(value: &Value) -> Result<Blob> {
        Ok(Blob::new(serde_json::to_vec(value)?))
    }

    fn path(&self) -> String {
        format!("blobs/{}", self.digest.replace(':', "/"))
    }

    fn descriptor(&self, media_type: &str) -> Value {
        json!({ "mediaType": media_type, "digest": self.digest, "size": self.bytes.len() })
    }
}

/// `sha256:` and the hash in hexadecimal digits.
pub fn digest(bytes: &[u8]) -> String {
    let hash = aws_lc_rs::digest::digest(&SHA256, bytes);
    hash.as_ref().iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

/// The CPU architecture, as image manifests name it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Writes the archive and returns the digest of its manifest.
///
/// # Errors
/// When the layer or the file cannot be written.
pub fn write_archive(image: &Image, compression: Compression, path: &Path) -> Result<String> {
    let tar = image.layer.to_tar()?;
    let layer = Blob::new(gzip(&tar, compression)?);
    let config = Blob::json(&json!({
        "architecture": architecture(),
        "os": "linux",
        "config": {
            "User": format!("{USER}:{USER}"),
            "Entrypoint": image.entrypoint,
            "Env": ["PATH=/usr/bin:/bin"],
            "WorkingDir": "/",
            "Labels": image.labels,
        },
        "rootfs": { "type": "layers", "diff_ids": [digest(&tar)] },
    }))?;
    let manifest = Blob::json(&json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config.descriptor("application/vnd.oci.image.config.v1+json"),
        "layers": [layer.descriptor("application/vnd.oci.image.layer.v1.tar+gzip")],
        "annotations": image.labels,
    }))?;
    let mut entry = manifest.descriptor("application/vnd.oci.image.manifest.v1+json");
    entry["platform"] = json!({ "architecture": architecture(), "os": "linux" });
    // The OCI specification defines the first annotation; containerd reads the full name from the second.
    entry["annotations"] = json!({ "org.opencontainers.image.ref.name": image.reference, "io.containerd.image.name": image.reference });
    let index = json!({ "schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": [entry] });
    // Without the image store of containerd, `docker load` reads only this list.
    let for_docker =
        json!([{ "Config": config.path(), "RepoTags": [image.reference], "Layers": [layer.path()] }]);
    write(path, &index, &for_docker, &[&config, &layer, &manifest])
        .with_context(|| format!("write {}", path.display()))?;
    Ok(manifest.digest)
}

/// Creates the file atomically: it appears under its name only when it is complete.
fn write(path: &Path, index: &Value, for_docker: &Value, blobs: &[&Blob]) -> Result<()> {
    let directory = path.parent().context("no directory")?;
    std::fs::create_dir_all(directory)?;
    let file = tempfile::NamedTempFile::new_in(directory)?;
    let mut tar = tar::Builder::new(file);
    let mut add = |name: &str, bytes: &[u8]| {
        let mut header = tar::Header::new_ustar();
        header.set_mode(0o644);
        header.set_mtime(0);
        header.set_size(bytes.len() as u64);
        tar.append_data(&mut header, name, bytes)
    };
    add("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#)?;
    add("index.json", &serde_json::to_vec(index)?)?;
    add("manifest.json", &serde_json::to_vec(for_docker)?)?;
    for blob in blobs {
        add(&blob.path(), &blob.bytes)?;
    }
    let file = tar.into_inner()?.persist(path)?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    Ok(())
}

/// Reads archives in tests.
#[cfg(test)]
pub(super) mod reading {
    use super::*;
    use std::io::Read;

    /// The content of all files of a tar archive, by path.
    pub fn files(tar: impl Read) -> BTreeMap<String, Vec<u8>> {
        let mut files = BTreeMap::new();
        for entry in tar::Archive::new(tar).entries().expect("entries") {
            let mut entry = entry.expect("an entry");
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).expect("read");
            files.insert(entry.path().expect("a path").display().to_string(), bytes);
        }
        files
    }

    /// Returns index, manifest, configuration and uncompressed layer, after comparing every blob with its descriptor.
    pub fn open(path: &Path) -> (Value, Value, Value, Vec<u8>) {
        let files = files(std::fs::File::open(path).expect("opened"));
        let blob = |value: &Value| {
            let expected = value["digest"].as_str().expect("a digest").to_owned();
            let bytes = files[&format!("blobs/{}", expected.replace(':', "/"))].clone();
            assert_eq!(digest(&bytes), expected);
            assert_eq!(value["size"], bytes.len());
            bytes
        };
        let index: Value = serde_json::from_slice(&files["index.json"]).expect("json");
        let manifest: Value = serde_json::from_slice(&blob(&index["manifests"][0])).expect("json");
        let config: Value = serde_json::from_slice(&blob(&manifest["config"])).expect("json");
        let zipped = blob(&manifest["layers"][0]);
        let mut layer = Vec::new();
        flate2::read::GzDecoder::new(zipped.as_slice()).read_to_end(&mut layer).expect("unzipped");
        (index, manifest, config, layer)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Entry;
    use super::*;

    fn image(text: &str) -> Image {
        let mut layer = Layer::default();
        let content = text.as_bytes().to_vec();
        layer.add("/usr/bin/app", Entry::File { mode: 0o755, content }).expect("added");
        Image {
            reference: "localhost/dtkv/app:1".to_owned(),
            layer,
            entrypoint: vec!["/usr/bin/app".to_owned()],
            labels: BTreeMap::from([("org.opencontainers.image.title".to_owned(), "app".to_owned())]),
        }
    }

    #[test]
    fn the_same_input_gives_the_same_bytes_and_another_gives_another_digest() {
        let directory = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            let digest = write_archive(&image(text), Compression::fast(), &path).expect("written");
            (digest, std::fs::read(path).expect("read"))
        };
        let first = write("a.tar", "x");
        assert_eq!(first, write("b.tar", "x"));
        assert_ne!(first.0, write("c.tar", "y").0);
    }

    #[test]
    fn every_blob_has_the_digest_and_size_in_its_descriptor() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("a.tar");
        let manifest_digest = write_archive(&image("x"), Compression::fast(), &path).expect("written");
        let (index, _, config, layer) = reading::open(&path);
        assert_eq!(index["manifests"][0]["digest"], manifest_digest.as_str());
        assert_eq!(config["config"]["User"], "65532:65532");
        assert_eq!(config["rootfs"]["diff_ids"][0], digest(&layer).as_str());
    }

    #[test]
    fn the_list_for_docker_names_the_image_and_its_blobs() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("a.tar");
        write_archive(&image("x"), Compression::fast(), &path).expect("written");
        let (_, manifest, _, _) = reading::open(&path);
        let files = reading::files(std::fs::File::open(&path).expect("opened"));
        let list: Value = serde_json::from_slice(&files["manifest.json"]).expect("json");
        let digest_of = |name: &Value| digest(&files[name.as_str().expect("a name")]);
        assert_eq!(list[0]["RepoTags"], json!(["localhost/dtkv/app:1"]));
        assert_eq!(manifest["config"]["digest"], digest_of(&list[0]["Config"]));
        assert_eq!(manifest["layers"][0]["digest"], digest_of(&list[0]["Layers"][0]));
    }
}
