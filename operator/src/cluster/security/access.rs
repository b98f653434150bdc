//! Makes the access file from the `DtKvAccess` objects of a cluster. A bad object is left out. What cannot be read
//! stays as it is in the file, so a failure of the API server revokes no rights.

use super::certificates::Certificates;
use super::holder::Holder;
use super::keeper::{AT_ONCE, Keeper, file};
use super::{issuer, rules, tokens};
use crate::failure::{Failure, is_not_found};
use dtkv_crds::DtKvAccess;
use dtkv_crds::names::{self, ACCESS_FILE};
use dtkv_credentials::access_file::{AccessFile, Hashes, Mode};
use dtkv_credentials::fingerprint;
use futures::{StreamExt, stream};
use kube::ResourceExt;
use kube::core::DeserializeGuard;

/// A ConfigMap holds 1 MiB; the rest is for the issuer's keys.
const RULES_BYTES_MAX: usize = 900 << 10;

#[derive(Default)]
pub struct Rules {
    /// The hash of the file in the ConfigMap.
    pub file: Option<String>,
    pub grants: Vec<Grant>,
    /// The CAs of the certificates of clients.
    pub authorities: Vec<String>,
    /// Why the file may be outdated.
    pub failure: Option<Failure>,
}

/// The result for one object.
pub struct Grant {
    pub object: DtKvAccess,
    /// Its part of the file.
    pub part: AccessFile,
    /// Why it does not work, as a reason and a message.
    pub problem: Option<(&'static str, String)>,
    authorities: Vec<String>,
}

impl Grant {
    fn new(object: DtKvAccess) -> Grant {
        Grant { object, part: AccessFile::default(), problem: None, authorities: Vec::new() }
    }

    fn left_out(self, reason: &'static str, why: &str) -> Grant {
        Grant { problem: Some((reason, format!("left out: {why}"))), ..Grant::new(self.object) }
    }

    fn has_service_account(&self) -> bool {
        self.object.spec.who.iter().any(|who| who.service_account.is_some())
    }
}

pub async fn without_tls(keeper: &Keeper<'_>) -> Rules {
    let why = "the cluster has no TLS; set its spec.tls.mode to Optional or Required";
    let objects = list(keeper).await.unwrap_or_default().into_iter();
    Rules {
        grants: objects.map(|it| Grant::new(it).left_out("TlsDisabled", why)).collect(),
        ..Rules::default()
    }
}

pub async fn keep(keeper: &Keeper<'_>, certificates: &Certificates) -> Rules {
    let mut rules = Rules::default();
    if let Err(failure) = rules.write(keeper, certificates).await {
        rules.failure = Some(failure);
    }
    rules
}

impl Rules {
    async fn write(&mut self, keeper: &Keeper<'_>, certificates: &Certificates) -> Result<(), Failure> {
        let name = names::access(&keeper.name);
        let map = keeper.read_map(&name).await?;
        let text = file(map.as_ref(), ACCESS_FILE);
        let (live, hash) = (AccessFile::parse(text).unwrap_or_default(), fingerprint(text.as_bytes()));
        let is_loaded =
            keeper.nodes.values().all(|node| node.as_ref().is_some_and(|it| it.access_file == hash));
        let mut wanted = match list(keeper).await {
            Ok(objects) => {
                let grants: Vec<_> =
                    objects.into_iter().map(|it| grant(keeper, certificates, it, &live, is_loaded)).collect();
                self.combine(stream::iter(grants).buffered(AT_ONCE).collect().await)
            }
            Err(failure) => {
                self.failure = Some(failure);
                live.clone()
            }
        };
        wanted.mode = rules::mode(keeper.objects.cluster.access_mode());
        if wanted.mode != Mode::Off {
            wanted.issuer = live.issuer;
            match issuer::read(keeper).await {
                Ok(issuer) => wanted.issuer = vec![issuer],
                Err(failure) => {
                    for grant in self.grants.iter_mut().filter(|grant| grant.has_service_account()) {
                        grant.problem.get_or_insert(("IssuerUnreadable", failure.to_string()));
                    }
                }
            }
        }
        let text = wanted.render();
        keeper.write_map(&name, map.as_ref(), &[(ACCESS_FILE, &text)]).await?;
        self.file = Some(fingerprint(text.as_bytes()));
        Ok(())
    }

    fn combine(&mut self, grants: Vec<Grant>) -> AccessFile {
        let (mut file, mut bytes) = (AccessFile::default(), 0);
        for mut grant in grants {
            let text = grant.part.render();
            // Nodes would refuse the whole file for one bad part.
            if let Err(problem) = AccessFile::parse(&text) {
                grant = grant.left_out("Invalid", &problem.0);
            } else if bytes + text.len() > RULES_BYTES_MAX {
                let why = format!("all rules together exceed {} KiB; use fewer", RULES_BYTES_MAX >> 10);
                grant = grant.left_out("TooLarge", &why);
            } else {
                bytes += text.len();
            }
            file.allow.extend(grant.part.allow.clone());
            file.tokens.extend(grant.part.tokens.clone());
            self.authorities.append(&mut grant.authorities);
            self.grants.push(grant);
        }
        file
    }
}

/// The objects of the cluster, the oldest first, so that a new one displaces no other.
async fn list(keeper: &Keeper<'_>) -> Result<Vec<DtKvAccess>, Failure> {
    let all = match keeper.api.list::<DeserializeGuard<DtKvAccess>>("").await {
        // The definition is not installed.
        Err(Failure::Api { error, .. }) if is_not_found(&error) => Vec::new(),
        all => all?,
    };
    let mut ours: Vec<DtKvAccess> = all.into_iter().filter_map(|guard| guard.0.ok()).collect();
    ours.retain(|it| it.spec.cluster_ref.name == keeper.name && it.metadata.deletion_timestamp.is_none());
    ours.sort_by_key(|it| (it.creation_timestamp(), it.name_any()));
    Ok(ours)
}

/// Translates an object and keeps its Secrets. `is_loaded` returns whether all nodes have the file `live`.
async fn grant(
    keeper: &Keeper<'_>,
    certificates: &Certificates,
    object: DtKvAccess,
    live: &AccessFile,
    is_loaded: bool,
) -> Grant {
    let mut grant = Grant::new(object.clone());
    match rules::of(&object, &keeper.cluster_id) {
        Ok(rules) => grant.part.allow = rules,
        Err(why) => return grant.left_out("Invalid", &why),
    }
    for who in &object.spec.who {
        let kept = if let Some(secret) = &who.certificate {
            let holder = Holder::client(keeper, &object, &secret.secret_name);
            certificates.keep_client(keeper, &holder).await.map(|leaf| grant.authorities.push(leaf.issuer))
        } else if let Some(secret) = &who.token {
            let name = &secret.secret_name;
            let known = live.tokens.get(name).map_or(&[][..], Hashes::all);
            let loaded = if is_loaded { known } else { &[] };
            let hashes = tokens::keep(keeper, &object, name, &certificates.trust.pem, loaded).await;
            grant
                .part
                .tokens
                .insert(name.clone(), Hashes::Several(hashes.as_deref().unwrap_or(known).to_vec()));
            hashes.map(drop)
        } else {
            Ok(())
        };
        match kept {
            Ok(()) => {}
            Err(Failure::Foreign(why)) => return grant.left_out("SecretTaken", &why),
            Err(failure) => grant.problem = Some(("SecretNotReady", failure.to_string())),
        }
    }
    grant
}
