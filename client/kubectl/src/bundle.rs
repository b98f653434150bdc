//! `bundle`: collects what support needs to know about a cluster in one file.

mod archive;
mod collect;
mod redact;

use crate::args::{BundleArgs, Global};
use crate::error::{CommandError, Exit};
use crate::kubernetes::Kubernetes;
use crate::output::{self, Report};
use archive::Archive;
use collect::Collector;
use dtkv_client::text::{count, size};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::json;
use std::path::PathBuf;

/// The output of `bundle`.
#[derive(Serialize)]
struct BundleReport {
    file: PathBuf,
    bytes: u64,
    files: usize,
    /// What could not be collected, and why.
    left_out: Vec<String>,
}

impl Report for BundleReport {
    fn text(&self) -> String {
        let mut text =
            format!("{}: {}, {}\n", self.file.display(), count(self.files, "file"), size(self.bytes));
        if !self.left_out.is_empty() {
            text += "not included:\n";
            text.extend(self.left_out.iter().map(|one| format!("  {one}\n")));
        }
        text + "Logs are included unchanged: check them before you share the file.\n"
    }
}

pub async fn run(kubernetes: &Kubernetes, global: &Global, args: BundleArgs) -> Result<Exit, CommandError> {
    let objects = kubernetes.objects(args.cluster.name.as_deref()).await?;
    let now = Timestamp::now();
    let root = format!("dtkv-{}-{}", objects.name(), now.strftime("%Y%m%dT%H%M%SZ"));
    let file = args.file.unwrap_or_else(|| PathBuf::from(format!("{root}.tar.gz")));
    let archive = Archive::create(&file, root).map_err(|e| {
        CommandError::usage(format!("cannot create {}: {e}", file.display()))
            .with_advice("Use another file name.")
    })?;
    let mut collector =
        Collector::new(kubernetes, global, &objects, archive, args.log_lines, args.operator_namespace);
    collector.collect().await?;
    let (mut archive, left_out) = collector.done();
    let about = json!({
        "made_at": now.to_string(),
        "made_by": concat!("kubectl-dtkv ", env!("CARGO_PKG_VERSION")),
        "cluster": objects.name(),
        "namespace": kubernetes.namespace,
        "never_included": ["Secrets", "keys and values of the store", "values of settings and variables named like passwords or tokens"],
        "left_out": left_out,
    });
    archive.add("bundle.json", serde_json::to_string_pretty(&about).unwrap_or_default().as_bytes())?;
    let (files, bytes) = archive.finish()?;
    output::print(&BundleReport { file, bytes, files, left_out }, global.output)?;
    Ok(Exit::Done)
}
