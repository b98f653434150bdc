//! Finds the external programs that the chart tests need.

use std::path::{Path, PathBuf};

/// Where `e2e/kubernetes/install.sh` and `e2e/test` put the programs, in the cache of tools.
const INSTALLED: [&str; 4] = ["kubernetes/current/bin", "helm/bin", "promtool", "kstatus"];

/// A program: in `PATH`, in the `bin` directory of `DTKV_KUBERNETES_CACHE`, or in the cache of tools.
pub fn find(program: &str) -> Option<PathBuf> {
    directories().into_iter().map(|directory| directory.join(program)).find(|path| path.is_file())
}

fn directories() -> Vec<PathBuf> {
    let mut all: Vec<PathBuf> =
        std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect();
    if let Some(cache) = std::env::var_os("DTKV_KUBERNETES_CACHE") {
        all.push(Path::new(&cache).join("bin"));
    }
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| Some(Path::new(&std::env::var_os("HOME")?).join(".cache")));
    if let Some(cache) = cache {
        all.extend(INSTALLED.map(|directory| cache.join("dtkv").join(directory)));
    }
    all
}
