//! Finds the programs that a cluster needs.

use anyhow::{Result, bail};
use std::path::{Path, PathBuf};

/// Programs that `e2e/kubernetes/install.sh` downloads or builds.
const CACHED: [&str; 9] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kube-proxy",
    "kubelet",
    "kubectl",
    "etcd",
    "coredns",
    "pause",
];

/// Programs from packages of the system.
const INSTALLED: [&str; 12] = [
    "containerd",
    "containerd-shim-runc-v2",
    "ctr",
    "runc",
    "ip",
    "nft",
    "conntrack",
    "mount",
    "nsenter",
    "unshare",
    "strip",
    "busybox",
];

const CNI_DIRECTORIES: [&str; 2] = ["/usr/lib/cni", "/opt/cni/bin"];
const CNI_PLUGINS: [&str; 4] = ["bridge", "host-local", "loopback", "portmap"];

/// The installed version of Kubernetes, which depends on where `install.sh` got it.
pub fn version() -> String {
    installation(&cache()).file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Directory of the programs that `install.sh` installed.
pub fn directory() -> PathBuf {
    installation(&cache()).join("bin")
}

fn cache() -> PathBuf {
    let home = || std::env::var_os("HOME").map_or_else(|| PathBuf::from("/root"), PathBuf::from);
    let cache = std::env::var_os("XDG_CACHE_HOME").map_or_else(|| home().join(".cache"), PathBuf::from);
    cache.join("dtkv/kubernetes")
}

/// Resolves the link that `install.sh` sets, so that a running cluster keeps its programs when the link changes.
fn installation(cache: &Path) -> PathBuf {
    let link = cache.join("current");
    link.canonicalize().unwrap_or(link)
}

/// Path of a program in [`directory`], which may not exist yet.
pub fn cached(name: &str) -> PathBuf {
    directory().join(name)
}

/// `PATH`, preceded by [`directory`] and followed by the `sbin` directories.
pub fn search_path() -> String {
    let inherited = std::env::var("PATH").unwrap_or_default();
    format!("{}:{inherited}:/usr/local/sbin:/usr/sbin:/sbin", directory().display())
}

/// Path of a program in [`search_path`].
pub fn find(name: &str) -> Option<PathBuf> {
    search_path().split(':').map(|directory| Path::new(directory).join(name)).find(|path| path.is_file())
}

/// Directory of the network plugins.
pub fn cni_directory() -> Option<PathBuf> {
    CNI_DIRECTORIES
        .iter()
        .map(PathBuf::from)
        .find(|directory| CNI_PLUGINS.iter().all(|plugin| directory.join(plugin).is_file()))
}

/// Checks that this machine can run a cluster.
///
/// # Errors
/// Lists everything that is missing, and how to install it.
pub fn check() -> Result<()> {
    if !cfg!(target_os = "linux") {
        bail!("Kubernetes nodes require Linux; set DTKV_KUBECONFIG to use an existing cluster");
    }
    let mut missing: Vec<&str> = CACHED.iter().copied().filter(|name| !cached(name).is_file()).collect();
    missing.extend(INSTALLED.iter().copied().filter(|name| find(name).is_none()));
    if cni_directory().is_none() {
        missing.push("the CNI plugins");
    }
    if !missing.is_empty() {
        bail!("Kubernetes is not installed: run e2e/kubernetes/install.sh (missing: {})", missing.join(", "));
    }
    if !rustix::process::geteuid().is_root() {
        bail!("starting a cluster requires root, to create network namespaces, mounts and cgroups");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_link_chooses_among_installed_versions() -> Result<()> {
        let cache = tempfile::tempdir()?;
        for installed in ["1.2.3", "conda-forge/1.2.0"] {
            std::fs::create_dir_all(cache.path().join(installed))?;
        }
        assert!(!installation(cache.path()).exists());
        std::os::unix::fs::symlink("conda-forge/1.2.0", cache.path().join("current"))?;
        assert!(installation(cache.path()).ends_with("conda-forge/1.2.0"));
        Ok(())
    }

    #[test]
    fn programs_of_the_system_are_found_where_none_was_built() {
        assert!(find("sh").is_some_and(|path| path.ends_with("sh") && path.is_file()));
        assert_eq!(find("no-such-program"), None);
    }
}
