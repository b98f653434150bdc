//! `dtkv-node check-config`: the files that a configuration names.

use dtkv_node_api::access;
use dtkv_node_base::config::{Config, TlsMode};
use dtkv_node_net::tls::Tls;
use std::path::Path;

/// Whether a file begins like an access file. Going by its first name also recognizes one with a wrong syntax.
pub(crate) fn is_access_file(path: &Path) -> bool {
    // A pipe cannot be read a second time.
    let text = path.is_file().then(|| dtkv_text::input::read_file(path).ok()).flatten().unwrap_or_default();
    let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
    let name = first.and_then(|line| line.split(|c: char| !c.is_alphabetic()).find(|word| !word.is_empty()));
    matches!(name, Some("mode" | "allow" | "tokens" | "issuer"))
}

/// Checks the files that a configuration names. Missing files are only warnings, because they may exist where the node
/// runs. Invalid rules are an error.
pub(crate) fn warnings(config: &Config) -> Result<Vec<String>, String> {
    let mut all = crate::wiring::notices(config);
    match &config.access.file {
        Some(path) if path.exists() => all.extend(access::check_file(path)?),
        Some(path) => all.push(format!(
            "access.file = {} does not exist here; without it the node refuses clients",
            path.display()
        )),
        None => {}
    }
    if config.tls.mode != TlsMode::Off {
        let tls = Tls::new(config, &prometheus::Registry::new());
        tls.reload("");
        all.extend(tls.problem());
    }
    // The node creates its data directory.
    let is_missing =
        |directory: &&Path| !Path::new(".").join(directory).is_dir() && *directory != config.node.data_dir;
    if let Some(directory) = config.audit.file.as_deref().and_then(Path::parent).filter(is_missing) {
        all.push(format!(
            "the directory {} of audit.file does not exist here; create it, or every line is lost",
            directory.display()
        ));
    }
    Ok(all)
}
