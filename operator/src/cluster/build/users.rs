//! The user ids of store pods: the operator's own, or those that the Kubernetes cluster assigns.

use kube::Client;
use std::str::FromStr;
use std::time::Duration;

/// An API group of OpenShift, which assigns user ids to each namespace and refuses all others.
const OPENSHIFT: &str = "security.openshift.io";
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_secs(5);

/// The option `--user-ids`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserIds {
    /// Assigned on OpenShift, fixed elsewhere.
    Auto,
    /// The operator sets them.
    Fixed,
    /// The Kubernetes cluster sets them.
    Assigned,
}

/// The user ids of new pods, once it is known whether the Kubernetes cluster is OpenShift.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PodUsers {
    /// The operator sets them.
    #[default]
    Fixed,
    /// The Kubernetes cluster sets them, except in a store cluster that has pods with the fixed id: that cluster is
    /// permitted to use it, and its volumes belong to that user.
    AssignedUnlessFixed,
    /// The Kubernetes cluster sets them in every store cluster.
    Assigned,
}

impl PodUsers {
    /// Whether new pods of a store cluster leave the ids to the Kubernetes cluster.
    pub fn are_assigned(self, has_fixed_user: bool) -> bool {
        match self {
            PodUsers::Fixed => false,
            PodUsers::AssignedUnlessFixed => !has_fixed_user,
            PodUsers::Assigned => true,
        }
    }
}

impl FromStr for UserIds {
    type Err = ();

    fn from_str(text: &str) -> Result<UserIds, ()> {
        match text {
            "auto" => Ok(UserIds::Auto),
            "fixed" => Ok(UserIds::Fixed),
            "assigned" => Ok(UserIds::Assigned),
            _ => Err(()),
        }
    }
}

impl UserIds {
    /// What the option means in this Kubernetes cluster.
    pub async fn resolve(self, client: &Client) -> PodUsers {
        match self {
            UserIds::Fixed => PodUsers::Fixed,
            UserIds::Assigned => PodUsers::Assigned,
            UserIds::Auto if is_openshift(client).await => PodUsers::AssignedUnlessFixed,
            UserIds::Auto => PodUsers::Fixed,
        }
    }
}

/// Whether the API server has OpenShift's API group. Retries until it answers, because a pod created on a guess may be
/// refused.
async fn is_openshift(client: &Client) -> bool {
    loop {
        match tokio::time::timeout(TIMEOUT, client.list_api_groups()).await {
            Ok(Ok(list)) => return list.groups.iter().any(|group| group.name == OPENSHIFT),
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot list the API groups of the Kubernetes cluster")
            }
            Err(_) => {
                tracing::warn!("the API server did not list its API groups within {TIMEOUT:?}")
            }
        }
        tokio::time::sleep(RETRY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{Request, Response};
    use kube::client::Body;
    use serde_json::json;

    fn serving(group: &'static str) -> Client {
        let service = tower::service_fn(move |_: Request<Body>| async move {
            let version = json!({"groupVersion": format!("{group}/v1"), "version": "v1"});
            let group = json!({"name": group, "versions": [version]});
            let list = json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": [group]});
            Ok::<_, std::io::Error>(Response::new(Body::from(list.to_string().into_bytes())))
        });
        Client::new(service, "default")
    }

    #[test]
    fn openshift_assigns_ids_unless_pods_have_the_fixed_one() {
        assert!(PodUsers::AssignedUnlessFixed.are_assigned(false));
        assert!(!PodUsers::AssignedUnlessFixed.are_assigned(true));
    }

    #[tokio::test]
    async fn an_explicit_option_wins_over_what_the_kubernetes_cluster_is() {
        for (option, group, expected) in [
            ("auto", "security.openshift.io", PodUsers::AssignedUnlessFixed),
            ("auto", "apps", PodUsers::Fixed),
            ("fixed", "security.openshift.io", PodUsers::Fixed),
            ("assigned", "apps", PodUsers::Assigned),
            ("assigned", "security.openshift.io", PodUsers::Assigned),
        ] {
            let user_ids: UserIds = option.parse().expect("an option");
            assert_eq!(user_ids.resolve(&serving(group)).await, expected, "{option} with {group}");
        }
    }
}
