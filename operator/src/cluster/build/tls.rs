//! The TLS environment and volume of a node's pod. Without TLS nothing is added, so the pod is the same as under
//! earlier operators.

use super::Blueprint;
use dtkv_crds::TlsStage;
use dtkv_crds::names::{self, ACCESS_FILE, VOLUME_TLS};
use dtkv_credentials::{CA, CERTIFICATE, KEY};
use dtkv_operator_decide::observed::NodeId;
use k8s_openapi::api::core::v1::{
    ConfigMapProjection, KeyToPath, ProjectedVolumeSource, SecretProjection, Volume, VolumeProjection,
};

impl Blueprint<'_> {
    /// The stage of new pods, unless it is plaintext.
    pub(super) fn tls(&self) -> Option<TlsStage> {
        Some(self.cluster.tls_stage()).filter(|stage| *stage != TlsStage::Plaintext)
    }

    /// The environment for TLS. It names the access file in every access mode, so that a change of the mode restarts no
    /// node.
    pub(super) fn tls_environment(&self) -> Vec<(&'static str, String)> {
        let Some(stage) = self.tls() else { return Vec::new() };
        vec![
            (names::VARIABLE_TLS_MODE, stage.setting().to_owned()),
            ("DTKV_TLS_DIR", VOLUME_TLS.1.to_owned()),
            ("DTKV_ACCESS_FILE", format!("{}/{ACCESS_FILE}", VOLUME_TLS.1)),
            // For `kubectl exec POD -- dtkv`.
            ("DTKV_CREDENTIALS", VOLUME_TLS.1.to_owned()),
        ]
    }

    /// One projected volume for certificate, CAs and access rules, so that the kubelet updates all files atomically.
    pub(super) fn tls_volume(&self, node: NodeId) -> Option<Volume> {
        self.tls()?;
        let file = |key: &str| KeyToPath { key: key.to_owned(), path: key.to_owned(), mode: None };
        let map = |name, key| VolumeProjection {
            config_map: Some(ConfigMapProjection { name, items: Some(vec![file(key)]), optional: None }),
            ..VolumeProjection::default()
        };
        let items = Some(vec![file(CERTIFICATE), file(KEY)]);
        let secret = SecretProjection { name: names::node_secret(&self.name, node), items, optional: None };
        let sources = vec![
            VolumeProjection { secret: Some(secret), ..VolumeProjection::default() },
            map(names::trust(&self.name), CA),
            map(names::access(&self.name), ACCESS_FILE),
        ];
        let projected = Some(ProjectedVolumeSource { sources: Some(sources), default_mode: None });
        Some(Volume { name: VOLUME_TLS.0.to_owned(), projected, ..Volume::default() })
    }
}
