//! Translates `spec.access.oidc` into the access file. Pure.
//!
//! Nodes up to 0.25.0 refuse a whole file that names a provider, a user or a group. So these are written only once all
//! nodes support them.

use super::rules;
use super::secret_ctx::LoadedByNode;
use dtkv_crds::{DtKvCluster, Oidc};
use dtkv_credentials::access_file::{AccessFile, Rule};
use dtkv_credentials::oidc::{self, Provider};
use dtkv_operator_decide::draft::nodes;

/// The provider's name in identities. Keyspace histories store these identities.
pub const PROVIDER: &str = "oidc";

/// Why the file cannot name people, as a reason and a message.
pub type Obstacle = (&'static str, String);

pub fn specified(cluster: &DtKvCluster) -> Option<&Oidc> {
    cluster.spec.access.as_ref()?.oidc.as_ref()
}

/// The provider section of the access file for `spec.access.oidc`, or the error in that field.
pub fn provider(spec: &Oidc) -> Result<Provider, String> {
    let provider = Provider {
        name: PROVIDER.to_owned(),
        url: spec.url.clone(),
        audiences: spec.audiences.clone(),
        user_claim: spec.user_claim.clone(),
        groups_claim: spec.groups_claim.clone(),
        trust_unverified_email: spec.trust_unverified_email == Some(true),
        ca: spec.ca.clone(),
        keys: spec.keys.clone(),
    };
    if provider.keys.iter().any(|text| oidc::listed_keys(text.as_bytes()).is_err()) {
        return Err("keys must be a JSON Web Key Set, like {\"keys\": [...]}".to_owned());
    }
    rules::check_characters(
        "a field",
        &AccessFile { oidc: vec![provider.clone()], ..AccessFile::default() }.render(),
    )?;
    provider.check().map(|()| provider).map_err(|problem| problem.0)
}

/// The provider section to write. Once the `live` file has one, neither a silent node nor an invalid field removes it.
pub fn wanted(
    cluster: &DtKvCluster,
    loaded: &LoadedByNode,
    live: Option<&Provider>,
) -> Result<Provider, Obstacle> {
    let missing = || ("NoProvider", "users and groups require spec.access.oidc of the cluster".to_owned());
    let spec = specified(cluster).ok_or_else(missing)?;
    let with = |support: Option<bool>| {
        let matching = loaded.iter().filter(|(_, node)| node.as_ref().map(|it| it.supports_oidc) == support);
        matching.map(|(id, _)| *id).collect::<Vec<_>>()
    };
    let too_old = with(Some(false));
    let silent = with(None);
    if !too_old.is_empty() {
        let advice = "raise spec.version of the cluster, or wait for the upgrade to finish";
        return Err((
            "NodesTooOld",
            format!("OpenID Connect requires 0.26.0 or later on {}; {advice}", nodes(too_old)),
        ));
    }
    if live.is_none() && (loaded.is_empty() || !silent.is_empty()) {
        let who = if silent.is_empty() { "the nodes".to_owned() } else { nodes(silent) };
        return Err(("Loading", format!("waiting for {who} to report support for OpenID Connect")));
    }
    provider(spec)
        .or_else(|why| live.cloned().ok_or(("Invalid", format!("spec.access.oidc of the cluster: {why}"))))
}

/// Whether an item of `who` is a user or a group.
pub fn is_named(who: &str) -> bool {
    oidc::provider_of(who).is_some()
}

pub fn remove_from(rules: &mut Vec<Rule>) {
    rules.iter_mut().for_each(|rule| rule.who.retain(|who| !is_named(who)));
    rules.retain(|rule| !rule.who.is_empty());
}
