//! Reads storage classes and persistent volumes, with a cache because they rarely change.

use super::classes::{Class, default_of};
use super::{Machines, TIMEOUT};
use k8s_openapi::api::core::v1::{NodeSelector, PersistentVolume};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::Api;
use kube::api::ListParams;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const CACHE_TTL: Duration = Duration::from_secs(60);

/// Recent answers of the API server.
#[derive(Default)]
pub struct Volumes {
    /// By name; the default class has an empty one.
    classes: Mutex<HashMap<String, (Instant, Option<Class>)>>,
    affinities: Mutex<HashMap<String, (Instant, Option<NodeSelector>)>>,
    pub(super) portable: Mutex<HashMap<String, (Instant, Option<bool>)>>,
}

impl Machines {
    /// A storage class, or the default one; `None` if it is unknown.
    pub async fn class(&self, name: Option<&str>) -> Option<Class> {
        let known = &self.0.volumes.classes;
        let key = name.unwrap_or_default();
        if let Some(known) = cached(known, key) {
            return known;
        }
        let api: Api<StorageClass> = Api::all(self.0.client.clone());
        let ask = async {
            match name {
                Some(name) => api.get_opt(name).await,
                None => Ok(default_of(api.list(&ListParams::default()).await?.items)),
            }
        };
        let found = match tokio::time::timeout(TIMEOUT, ask).await.ok()? {
            // A class that does not exist creates no volumes and lets none grow.
            Ok(found) => Some(found.map(Class::of).unwrap_or_default()),
            // A missing permission is cached too, because it will not appear within seconds.
            Err(kube::Error::Api(refusal)) if refusal.code == 403 => None,
            Err(_) => return None,
        };
        known.lock().insert(key.to_owned(), (Instant::now(), found.clone()));
        found
    }

    /// The machines that can use a persistent volume. The outer `None` means unknown, the inner one all machines.
    pub async fn affinity_of(&self, volume: &str) -> Option<Option<NodeSelector>> {
        let known = &self.0.volumes.affinities;
        if let Some(known) = cached(known, volume) {
            return Some(known);
        }
        let api: Api<PersistentVolume> = Api::all(self.0.client.clone());
        let found = tokio::time::timeout(TIMEOUT, api.get_opt(volume)).await.ok()?.ok()??;
        let affinity = found.spec.and_then(|spec| spec.node_affinity?.required);
        known.lock().insert(volume.to_owned(), (Instant::now(), affinity.clone()));
        Some(affinity)
    }
}

pub(super) fn cached<T: Clone>(known: &Mutex<HashMap<String, (Instant, T)>>, key: &str) -> Option<T> {
    let mut known = known.lock();
    known.retain(|_, (at, _)| at.elapsed() < CACHE_TTL);
    known.get(key).map(|(_, value)| value.clone())
}
