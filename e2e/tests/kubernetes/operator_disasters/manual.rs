//! Types the commands of the manual into a shell.

use super::GROUPS;
use anyhow::{Context, Result, ensure};
use dtkv_e2e::cluster::host;
use dtkv_e2e::kubernetes::managed::{LONG, workspace};
use dtkv_e2e::kubernetes::{Bucket, Namespace, tools};
use tempfile::TempDir;
use tokio::process::Command;

pub struct Manual<'a> {
    namespace: &'a Namespace,
    page: String,
    home: TempDir,
}

impl<'a> Manual<'a> {
    pub fn open(namespace: &'a Namespace, bucket: Option<&Bucket>) -> Result<Manual<'a>> {
        let page = std::fs::read_to_string(workspace("operator/docs/backup.md"))?;
        let home = tempfile::tempdir()?;
        let mut page = page.replace("count: 16", &format!("count: {GROUPS}"));
        if let Some(bucket) = bucket {
            page = page
                .replace("\"https://s3.example.com\"", &format!("{:?}, allowHttp: true", bucket.endpoint));
            std::fs::write(home.path().join("bucket.env"), &bucket.credentials)?;
        }
        Ok(Manual { namespace, page, home })
    }

    /// All blocks of commands in a section.
    pub fn steps<const N: usize>(&self, heading: &str) -> Result<[String; N]> {
        let section =
            self.page.split("\n## ").find(|section| section.starts_with(heading)).context("the section")?;
        let blocks = section.split("```").filter_map(|block| block.strip_prefix("sh"));
        // The last line of a block is the indentation of its closing fence.
        let plain = |block: &str| block.replace(&block[block.rfind('\n').unwrap_or_default()..], "\n");
        blocks.map(plain).collect::<Vec<_>>().try_into().ok().context("the section has other steps")
    }

    /// Runs commands in the namespace, and returns their output.
    pub async fn run(&self, commands: &str) -> Result<String> {
        let script = format!("kubectl() {{ \"$KUBECTL\" \"$@\" -n {}; }}\n{commands}", self.namespace.name());
        let programs = host::program("kubectl-dtkv")?.with_file_name("");
        let mut shell = Command::new("bash");
        shell.args(["-ec", &script]).current_dir(&self.home).kill_on_drop(true);
        shell.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH")?));
        shell
            .env("KUBECTL", tools::find("kubectl").context("kubectl")?)
            .env("VERSION", env!("CARGO_PKG_VERSION"));
        shell.env("KUBECONFIG", self.namespace.cluster().kubeconfig());
        let began = std::time::Instant::now();
        let output = tokio::time::timeout(LONG, shell.output()).await.context(commands.to_owned())??;
        let said = String::from_utf8(output.stdout)?;
        ensure!(output.status.success(), "{commands}: {said}{}", String::from_utf8_lossy(&output.stderr));
        println!("{:.1?}: {}\n{said}", began.elapsed(), commands.trim().lines().next().unwrap_or_default());
        Ok(said)
    }
}
