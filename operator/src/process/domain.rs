//! Finds the DNS domain of the Kubernetes cluster, which the API server does not report.

use dtkv_credentials::names::is_label;

/// The domain in the search path that the kubelet has given to this pod, or else the usual one.
pub fn detect() -> String {
    let resolver = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    searched(&resolver).unwrap_or("cluster.local").to_owned()
}

/// Extracts the domain from `resolv.conf`. The search path of a pod begins with `NAMESPACE.svc.DOMAIN svc.DOMAIN`.
fn searched(resolver: &str) -> Option<&str> {
    let path = resolver.lines().find_map(|line| line.strip_prefix("search"))?;
    let domain = path.split_whitespace().nth(1)?.strip_prefix("svc.")?.trim_end_matches('.');
    domain.split('.').all(is_label).then_some(domain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_search_path_of_a_pod_names_the_domain() {
        assert_eq!(
            searched("nameserver ::1\nsearch svc.svc.k8s.corp svc.k8s.corp. k8s.corp"),
            Some("k8s.corp")
        );
        assert_eq!(searched("search example.com corp"), None);
    }
}
