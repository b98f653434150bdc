//! The images of this project and their content.

use super::archive::{Image, write_archive};
use super::directory::add_directory;
use super::layer::{Entry, Layer, USER};
use super::program::add_program;
use super::sbom;
use anyhow::{Context, Result, ensure};
use flate2::Compression;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Where the image of the examples has the programs and the runtime of each language.
pub const BUNDLES_IN_IMAGE: &str = "/opt/examples";

/// The directory in which the scripts of `e2e` install tools. The images for tests contain some of them.
pub fn tool_cache() -> PathBuf {
    let in_home = || std::env::home_dir().unwrap_or_default().join(".cache");
    std::env::var_os("XDG_CACHE_HOME").map_or_else(in_home, PathBuf::from).join("dtkv")
}

/// The images that `dtkv-image` can build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// A store node and the command line `dtkv`
    Node,
    /// The Kubernetes operator
    Operator,
    /// The sample service, for tests
    Sample,
    /// The pause program of Kubernetes, which holds the namespaces of a pod
    Pause,
    /// A shell and common tools, for tests
    Busybox,
    /// The examples in Python, Go and Java that e2e/tools/languages.sh has built, for tests
    Examples,
}

/// Input and output of image builds.
#[derive(Clone, Debug)]
pub struct Recipe {
    /// Directory with the programs of this workspace.
    pub bin_dir: PathBuf,
    /// Directory for the archives.
    pub out: PathBuf,
    /// Registry and path that precede the image name, like `localhost/dtkv`.
    pub repository: String,
    /// Usually the version of the workspace.
    pub tag: String,
    /// Source revision for the label of the same name.
    pub revision: Option<String>,
    /// Path of the pause program.
    pub pause: PathBuf,
}

/// The result of an image build.
#[derive(Clone, Debug)]
pub struct Written {
    /// Full name of the image, with tag.
    pub reference: String,
    pub path: PathBuf,
    /// Digest of the manifest.
    pub digest: String,
}

impl Kind {
    /// The image name without repository and tag.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Node => "node",
            Kind::Operator => "operator",
            Kind::Sample => "sample",
            Kind::Pause => "pause",
            Kind::Busybox => "busybox",
            Kind::Examples => "examples",
        }
    }

    /// Programs of this workspace in the image. The first one is the entrypoint.
    fn programs(self) -> &'static [&'static str] {
        match self {
            Kind::Node => &["dtkv-node", "dtkv"],
            Kind::Operator => &["dtkv-operator"],
            Kind::Sample => &["dtkv-sample", "dtkv"],
            Kind::Pause | Kind::Busybox | Kind::Examples => &[],
        }
    }

    /// Images for tests are built in every run and usually stay on the machine, so time matters more than size.
    fn compression(self) -> Compression {
        match self {
            Kind::Node | Kind::Operator => Compression::new(6),
            Kind::Sample | Kind::Pause | Kind::Busybox | Kind::Examples => Compression::fast(),
        }
    }

    fn description(self) -> &'static str {
        match self {
            Kind::Node => "A store node of DtKV",
            Kind::Operator => "The Kubernetes operator of DtKV",
            Kind::Sample => "A service that writes to a DtKV cluster and counts",
            Kind::Pause => "The pause program of Kubernetes",
            Kind::Busybox => "A shell and small tools",
            Kind::Examples => "Clients of DtKV in Python, Go and Java",
        }
    }
}

const BUSYBOX: &str = "/bin/busybox";
const BUSYBOX_TOOLS: &[&str] = &[
    "cat", "cp", "echo", "env", "false", "httpd", "id", "ls", "mkdir", "mv", "nc", "nslookup", "ping", "ps",
    "rm", "sh", "sleep", "test", "true", "wget",
];

impl Recipe {
    /// Full name of an image, with tag.
    pub fn reference(&self, kind: Kind) -> String {
        format!("{}/{}:{}", self.repository, kind.name(), self.tag)
    }

    /// Writes the archive of an image, and its bill of materials next to it.
    ///
    /// # Errors
    /// When a program is missing.
    pub fn write(&self, kind: Kind) -> Result<Written> {
        let mut layer = Layer::default();
        add_common(&mut layer)?;
        let entrypoint = match kind {
            Kind::Pause => self.add_foreign(&mut layer, &self.pause.clone(), "/pause")?,
            Kind::Busybox => self.add_busybox(&mut layer)?,
            Kind::Examples => {
                add_examples(&mut layer)?;
                // Each container names its example.
                Vec::new()
            }
            _ => self.add_own(&mut layer, kind)?,
        };
        let path = self.out.join(format!("{}-{}.tar", kind.name(), self.tag));
        let image = Image { reference: self.reference(kind), layer, entrypoint, labels: self.labels(kind) };
        let digest = write_archive(&image, kind.compression(), &path)?;
        Ok(Written { reference: image.reference, path, digest })
    }

    fn add_own(&self, layer: &mut Layer, kind: Kind) -> Result<Vec<String>> {
        let mut libraries = Vec::new();
        for program in kind.programs() {
            libraries.extend(add_program(
                layer,
                &self.bin_dir.join(program),
                &format!("/usr/bin/{program}"),
            )?);
        }
        libraries.sort();
        libraries.dedup();
        if kind == Kind::Node {
            layer.add("/var/lib/dtkv", Entry::Directory { mode: 0o750, owner: USER })?;
        }
        let content = std::fs::read(self.write_bill(kind, &libraries)?)?;
        layer.add(
            &format!("/usr/share/sbom/{}.cdx.json", kind.name()),
            Entry::File { mode: 0o644, content },
        )?;
        Ok(vec![format!("/usr/bin/{}", kind.programs()[0])])
    }

    /// Writes the bill of materials for the programs in an image and these libraries, and returns its path.
    ///
    /// # Errors
    /// When cargo fails to list the crates.
    pub fn write_bill(&self, kind: Kind, libraries: &[PathBuf]) -> Result<PathBuf> {
        let bill = sbom::bill(kind.name(), &self.tag, kind.programs(), libraries)?;
        let path = self.out.join(format!("{}-{}.cdx.json", kind.name(), self.tag));
        std::fs::create_dir_all(&self.out)?;
        std::fs::write(&path, serde_json::to_vec_pretty(&bill)?)?;
        Ok(path)
    }

    fn add_foreign(&self, layer: &mut Layer, program: &Path, destination: &str) -> Result<Vec<String>> {
        add_program(layer, program, destination)?;
        Ok(vec![destination.to_owned()])
    }

    fn add_busybox(&self, layer: &mut Layer) -> Result<Vec<String>> {
        let busybox = Path::new(BUSYBOX);
        self.add_foreign(layer, busybox, BUSYBOX).context("install the package busybox")?;
        for tool in BUSYBOX_TOOLS {
            layer.add(&format!("/usr/bin/{tool}"), Entry::Link(BUSYBOX.to_owned()))?;
        }
        layer.add("/bin/sh", Entry::Link(BUSYBOX.to_owned()))?;
        Ok(vec!["/bin/sh".to_owned()])
    }

    fn labels(&self, kind: Kind) -> BTreeMap<String, String> {
        let mut labels = vec![
            ("title", format!("dtkv-{}", kind.name())),
            ("description", kind.description().to_owned()),
            ("version", self.tag.clone()),
        ];
        if !kind.programs().is_empty() {
            labels.push(("licenses", env!("CARGO_PKG_LICENSE").to_owned()));
            labels.extend(self.revision.clone().map(|revision| ("revision", revision)));
        }
        labels.into_iter().map(|(key, value)| (format!("org.opencontainers.image.{key}"), value)).collect()
    }
}

fn add_examples(layer: &mut Layer) -> Result<()> {
    let bundles = tool_cache().join("languages/run");
    ensure!(bundles.is_dir(), "{} is missing: run e2e/tools/languages.sh", bundles.display());
    add_directory(layer, &bundles.canonicalize()?, BUNDLES_IN_IMAGE)
}

fn add_common(layer: &mut Layer) -> Result<()> {
    let file = |text: String| Entry::File { mode: 0o644, content: text.into_bytes() };
    layer.add(
        "/etc/passwd",
        file(format!("root:x:0:0:root:/:/sbin/nologin\nnonroot:x:{USER}:{USER}:nonroot:/:/sbin/nologin\n")),
    )?;
    layer.add("/etc/group", file(format!("root:x:0:\nnonroot:x:{USER}:\n")))?;
    layer.add("/tmp", Entry::Directory { mode: 0o1777, owner: 0 })
}

#[cfg(test)]
mod tests {
    use super::super::archive::reading;
    use super::*;
    use serde_json::{Value, json};

    fn recipe(directory: &Path) -> Recipe {
        Recipe {
            bin_dir: directory.to_owned(),
            out: directory.join("images"),
            repository: "localhost/dtkv".to_owned(),
            tag: "1.2.3".to_owned(),
            revision: Some("abc".to_owned()),
            pause: PathBuf::new(),
        }
    }

    #[test]
    fn an_image_has_labels_and_a_bill_of_materials() {
        let directory = tempfile::tempdir().expect("a directory");
        let recipe = recipe(directory.path());
        // Use this test program in place of the operator.
        let program = directory.path().join("dtkv-operator");
        std::os::unix::fs::symlink(std::env::current_exe().expect("this program"), program).expect("linked");
        let written = recipe.write(Kind::Operator).expect("written");
        let (_, manifest, config, layer) = reading::open(&written.path);
        let expected = json!({
            "org.opencontainers.image.title": "dtkv-operator",
            "org.opencontainers.image.description": "The Kubernetes operator of DtKV",
            "org.opencontainers.image.version": "1.2.3",
            "org.opencontainers.image.revision": "abc",
            "org.opencontainers.image.licenses": "Apache-2.0",
        });
        assert_eq!(config["config"]["Labels"], expected);
        assert_eq!(manifest["annotations"], expected);

        let files = reading::files(layer.as_slice());
        let inside = &files["usr/share/sbom/operator.cdx.json"];
        let beside = std::fs::read(recipe.out.join("operator-1.2.3.cdx.json")).expect("read");
        assert_eq!(*inside, beside);
        let bill: Value = serde_json::from_slice(inside).expect("json");
        assert_eq!(bill["bomFormat"], "CycloneDX");
        assert_eq!(bill["metadata"]["component"]["version"], "1.2.3");
        let components = bill["components"].as_array().expect("components");
        let names: Vec<&str> = components.iter().filter_map(|it| it["name"].as_str()).collect();
        assert!(names.contains(&"kube"), "{names:?}");
        assert!(String::from_utf8_lossy(inside).contains("/libc.so."), "{names:?}");
    }

    #[test]
    fn the_containerfile_uses_the_same_labels() {
        let text = include_str!("../Containerfile");
        let recipe = recipe(Path::new(""));
        for kind in [Kind::Node, Kind::Operator, Kind::Sample] {
            for (label, value) in recipe.labels(kind) {
                let is_argument = label.ends_with("version") || label.ends_with("revision");
                let value = if is_argument { "${".to_owned() } else { format!("{value}\"") };
                assert!(text.contains(&format!("{label}=\"{value}")), "{label} of {kind:?}");
            }
        }
    }
}
