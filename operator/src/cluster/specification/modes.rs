//! Chooses and records the effective modes of TLS and access. A new cluster gets the defaults of its version. In a
//! cluster that may have data, an omitted mode stays as it was: opening would expose the data, and tightening would cut
//! applications off. The record is in the status, with a copy on the volume claims, which outlive the cluster's object.

use crate::api::Namespaced;
use crate::cluster::identity::{self, PermanentRecord};
use crate::cluster::security::check::has_tls;
use crate::cluster::status::undeclared;
use crate::failure::Failure;
use dtkv_crds::{AccessMode, DtKvCluster, DtKvClusterSpec, TlsMode, TlsStage, names};
use dtkv_credentials::access_file::{AccessFile, Mode};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim};
use kube::ResourceExt;
use serde::de::DeserializeOwned;
use serde_json::json;

const SECURE: Modes = Modes { tls: TlsMode::Required, access: AccessMode::Enforce };

/// The modes of a cluster. Stricter ones are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Modes {
    /// What happens to calls that no rule allows.
    pub access: AccessMode,
    /// Which connections are encrypted.
    pub tls: TlsMode,
}

/// The modes that a cluster with data has had so far.
#[derive(Clone, Copy, Debug)]
pub struct Previous {
    pub modes: Modes,
    /// Whether all that is left of the cluster are volume claims without a record.
    is_guess: bool,
}

impl Previous {
    fn known(modes: Modes) -> Previous {
        Previous { modes, is_guess: false }
    }

    /// Makes a stored specification name these modes, unless it leads to them anyway. It can be older than a change
    /// during a pause, and an operator up to 0.26.0 stores one of 0.27.0 without modes.
    pub fn write_into(self, spec: &mut DtKvClusterSpec) {
        if effective(spec, Some(self)) != Ok(self.modes) {
            spec.tls.get_or_insert_default().mode = Some(self.modes.tls);
            spec.access.get_or_insert_default().mode = Some(self.modes.access);
        }
    }

    /// What to write into a specification that omits a mode.
    fn choices(self) -> String {
        if self.is_guess {
            return "its volume claims record no modes, so set those that it had, or tls: {mode: Required} and \
                    access: {mode: Enforce} for clients with credentials"
                .to_owned();
        }
        let Modes { tls, access } = self.modes;
        let next_tls = tls.max(TlsMode::Optional);
        let next_access = access.max(AccessMode::Log);
        format!(
            "to stay as open as it is, set tls: {{mode: {tls:?}}} and access: {{mode: \"{access:?}\"}}; to migrate, set \
             tls: {{mode: {next_tls:?}}} and access: {{mode: {next_access:?}}}, give credentials and rules to the clients \
             that the audit names, and then set Required and Enforce"
        )
    }
}

impl Modes {
    /// The record in the status.
    fn recorded(cluster: &DtKvCluster) -> Option<Modes> {
        let status = cluster.status.as_ref()?;
        Some(Modes { tls: status.tls_default?, access: status.access_default? })
    }

    /// The copy of the record on a volume claim.
    fn of_claim(claim: &PersistentVolumeClaim) -> Option<Modes> {
        let tls = annotation(claim, names::ANNOTATION_TLS_MODE)?;
        Some(Modes { tls, access: annotation(claim, names::ANNOTATION_ACCESS_MODE)? })
    }

    /// The defaults of a new cluster.
    fn defaults(spec: &DtKvClusterSpec) -> Modes {
        if spec.is_secure_by_default() {
            return SECURE;
        }
        let tls = if has_tls(spec) || spec.tls.is_some() { TlsMode::Optional } else { TlsMode::Disabled };
        Modes { tls, access: AccessMode::Off }
    }
}

fn annotation<T: DeserializeOwned>(claim: &PersistentVolumeClaim, name: &str) -> Option<T> {
    serde_json::from_value(json!(claim.annotations().get(name)?)).ok()
}

/// The annotations that copy the record to volume claims.
pub fn annotations(cluster: &DtKvCluster) -> Vec<(&'static str, String)> {
    let Some(Modes { tls, access }) = Modes::recorded(cluster) else { return Vec::new() };
    vec![
        (names::ANNOTATION_TLS_MODE, format!("{tls:?}")),
        (names::ANNOTATION_ACCESS_MODE, format!("{access:?}")),
    ]
}

/// The modes that the cluster has had so far. `None` for a new one, which has neither an id nor volume claims.
///
/// # Errors
/// If the claims or the access file are needed, and cannot be read.
pub async fn previous(api: &Namespaced, cluster: &DtKvCluster) -> Result<Option<Previous>, Failure> {
    let has_id = cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some());
    if has_id && let Some(recorded) = Modes::recorded(cluster) {
        return Ok(Some(Previous::known(recorded)));
    }
    let name = cluster.name_any();
    // A claim that was created by hand may lack the cluster's label.
    let mut claims = api.list::<PersistentVolumeClaim>("").await?;
    claims.retain(|claim| {
        names::cluster_of_volume(&claim.name_any()) == Some(name.as_str()) && !identity::is_retired(claim)
    });
    if !has_id && claims.is_empty() {
        return Ok(None);
    }
    // Claims differ only after an interrupted change.
    if let Some(strictest) = claims.iter().filter_map(Modes::of_claim).max() {
        return Ok(Some(Previous::known(strictest)));
    }
    let rules = api.get::<ConfigMap>(&names::access(&name)).await?;
    let text = rules.and_then(|map| map.data?.remove(names::ACCESS_FILE));
    let file = text.and_then(|text| AccessFile::parse(&text).ok());
    // Without an id, the status describes the current manifest, not the data.
    let kept = if has_id { PermanentRecord::of(cluster) } else { PermanentRecord::default() };
    let modes = unrecorded(&kept, &claims, file.map(|file| file.mode).unwrap_or_default());
    Ok(Some(Previous { modes, is_guess: !has_id }))
}

/// Upgrade from 0.26.0: its operator recorded no modes, so they are inferred from the TLS stage, the TLS default and the
/// mode of the access file, which is retained with the claims.
fn unrecorded(kept: &PermanentRecord, claims: &[PersistentVolumeClaim], of_file: Mode) -> Modes {
    let access = match of_file {
        Mode::Off => AccessMode::Off,
        Mode::Log => AccessMode::Log,
        Mode::Enforce => AccessMode::Enforce,
    };
    let has_default =
        claims.iter().any(|claim| claim.annotations().contains_key(names::ANNOTATION_TLS_DEFAULT));
    let tls = match kept.tls_stage {
        Some(TlsStage::Required) => TlsMode::Required,
        Some(TlsStage::Peers) => TlsMode::Optional,
        _ if has_default || access != AccessMode::Off => TlsMode::Optional,
        _ => kept.tls_default.unwrap_or(TlsMode::Disabled),
    };
    Modes { tls, access }
}

/// The effective modes of a specification, in a cluster with these `previous` ones.
///
/// # Errors
/// If a specification of 0.27.0 or later would keep the cluster open by omitting a mode.
pub fn effective(spec: &DtKvClusterSpec, previous: Option<Previous>) -> Result<Modes, String> {
    let omitted = previous.unwrap_or_else(|| Previous::known(Modes::defaults(spec)));
    let tls = spec.tls_mode().unwrap_or(omitted.modes.tls);
    let access = spec.access_mode().unwrap_or(omitted.modes.access);
    let omits_open_tls = spec.tls_mode().is_none() && tls != SECURE.tls;
    let omits_open_access = spec.access_mode().is_none() && access != SECURE.access;
    if spec.is_secure_by_default() && (omits_open_tls || omits_open_access) {
        return Err(format!(
            "from version 0.27.0 on, a cluster with data must name tls.mode and access.mode unless they are known to be \
             Required and Enforce; {}",
            omitted.choices()
        ));
    }
    Ok(Modes { tls, access })
}

/// Records the modes in the status. Call it before they are used.
///
/// # Errors
/// If the status cannot be written, or the CRD lacks a field without which the cluster would be more open.
pub async fn record(api: &Namespaced, cluster: &mut DtKvCluster, modes: Modes) -> Result<(), Failure> {
    let with = |access: Option<AccessMode>| {
        move |kept: &mut PermanentRecord| {
            kept.tls_default = Some(modes.tls);
            kept.access_default = access;
            Ok(())
        }
    };
    let is_undeclared = |failure: &Failure| !undeclared(&failure.to_string()).is_empty();
    match identity::change(api, cluster, with(Some(modes.access))).await {
        // CRDs up to 0.26.0 have no field for the access mode.
        Err(failure) if is_undeclared(&failure) && cluster.access_mode() == modes.access => {}
        outcome => return outcome,
    }
    match identity::change(api, cluster, with(None)).await {
        // CRDs before 0.8.0 have no TLS fields.
        Err(failure) if is_undeclared(&failure) && modes.tls != TlsMode::Required => Ok(()),
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use AccessMode::{Enforce, Log, Off};
    use TlsMode::{Disabled, Optional, Required};
    use dtkv_crds::{Access, Tls};

    #[test]
    fn an_omitted_mode_is_the_default_of_a_new_cluster_and_otherwise_stays() {
        let modes = |tls, access| Some(Modes { tls, access });
        let open = modes(Optional, Off);
        let secure = Some(SECURE);
        for (version, tls, access, previous, expected) in [
            ("0.27.0", None, None, None, secure),
            ("1.0.0", None, None, None, secure),
            ("0.27.0", Some(Disabled), None, None, modes(Disabled, Off)),
            ("0.27.0", Some(Optional), None, None, modes(Optional, Enforce)),
            ("0.27.0", None, Some(Off), None, modes(Required, Off)),
            ("0.26.0", None, None, None, open),
            ("0.7.0", None, None, None, modes(Disabled, Off)),
            ("0.26.0", None, None, open, open),
            ("0.26.0", None, None, secure, secure),
            ("0.27.0", None, None, secure, secure),
            ("0.27.0", Some(Optional), None, modes(Optional, Enforce), modes(Optional, Enforce)),
            ("0.27.0", Some(Optional), Some(Off), open, open),
            ("0.27.0", Some(Optional), Some(Log), open, modes(Optional, Log)),
            ("0.27.0", Some(Disabled), None, modes(Disabled, Off), modes(Disabled, Off)),
            ("0.27.0", None, None, open, None),
            ("0.27.0", Some(Required), None, open, None),
            ("0.27.0", None, Some(Enforce), open, None),
            ("0.27.0", None, None, modes(Required, Log), None),
        ] {
            let mut spec = DtKvClusterSpec::new(version);
            spec.tls = tls.map(Tls::new);
            spec.access = access.map(Access::new);
            assert_eq!(
                effective(&spec, previous.map(Previous::known)).ok(),
                expected,
                "{version} {tls:?} {access:?} {previous:?}"
            );
        }
    }

    #[test]
    fn the_advice_opens_nothing() {
        let modes = Modes { tls: Optional, access: Enforce };
        for is_guess in [false, true] {
            let advice = Previous { modes, is_guess }.choices();
            assert!(!advice.contains("Log") && !advice.contains("Off"), "{advice}");
            assert_eq!(advice.contains("Optional"), !is_guess, "{advice}");
        }
    }
}
