//! The operator's fallback CA, for clusters whose certificates come from cert-manager. Certificates of nodes cannot be
//! revoked. So after a key is stolen, nodes must distrust the issuer's CA until the stolen certificates have expired,
//! and the fallback CA signs meanwhile.

use super::authority::Authorities;
use super::secret::{self, BLANK, ManagedSecret};
use super::secret_ctx::{SecretContext, owner, seconds};
use super::trust::Trust;
use crate::failure::Failure;
use crate::security::leaf::LIFETIME;
use dtkv_crds::names;
use dtkv_credentials::CERTIFICATE;
use dtkv_credentials::inspect::Certificate;
use jiff::Timestamp;

/// The key in the CA's Secret that holds the withdrawn certificates and their intermediate CAs.
const WITHDRAWN: &str = "withdrawn.crt";
/// Annotation on the CA's Secret with the time at which the last withdrawn certificate expires.
const UNTIL: &str = "dtkv.dev/withdrawn-until";

/// Certificates that are *withdrawn*: nodes must refuse them although they have not expired.
pub struct Withdrawn {
    links: Vec<Certificate>,
    until: Timestamp,
}

impl Withdrawn {
    /// Reads the record of withdrawn certificates. If the user has deleted both the CA and the trust bundle of a
    /// running cluster, first withdraws the certificates in `secrets`.
    pub async fn reconcile(
        secret_ctx: &SecretContext<'_>,
        trust: &Trust,
        secrets: &[&ManagedSecret],
    ) -> Result<Option<Withdrawn>, Failure> {
        let mut stored = match read(secret_ctx).await {
            // The issuer's own CA may have this name.
            Err(Failure::Foreign(_)) => return Ok(None),
            stored => stored?,
        };
        if !stored.exists() && trust.pem.is_empty() && !secret_ctx.nodes.is_empty() {
            withdraw(secret_ctx, &mut stored, secrets).await?;
        }
        let until = stored.annotation(UNTIL).and_then(|text| text.parse().ok());
        let links =
            Certificate::all(WITHDRAWN, stored.text(WITHDRAWN).unwrap_or_default()).unwrap_or_default();
        Ok(until.filter(|until| *until > Timestamp::now()).map(|until| Withdrawn { links, until }))
    }

    /// Refuses CAs with which nodes would accept a withdrawn certificate again.
    pub fn check(&self, cas: &[Certificate]) -> Result<(), Failure> {
        let Some(ca) = cas.iter().find(|ca| self.links.iter().any(|link| link.is_signed_by(ca))) else {
            return Ok(());
        };
        Err(Failure::Unusable(format!(
            "the CA {} has signed certificates that were withdrawn, so the operator's own CA signs until {}; give the issuer a new root",
            ca.subject, self.until
        )))
    }
}

async fn withdraw(
    secret_ctx: &SecretContext<'_>,
    stored: &mut ManagedSecret,
    secrets: &[&ManagedSecret],
) -> Result<(), Failure> {
    let chain = |secret: &&ManagedSecret| Certificate::all(CERTIFICATE, secret.text(CERTIFICATE)?).ok();
    let chains: Vec<Vec<Certificate>> = secrets.iter().filter_map(chain).collect();
    let Some(last) = chains.iter().map(|chain| seconds(chain[0].not_after)).max() else { return Ok(()) };
    // The certificates of clients may be newer.
    let until = i64::try_from(last.max(secret_ctx.now + LIFETIME)).unwrap_or(i64::MAX);
    let until = Timestamp::from_second(until).unwrap_or(Timestamp::MAX).to_string();
    let links: String = chains.iter().flatten().map(Certificate::pem).collect();
    stored.write(secret_ctx, &[BLANK, &[(WITHDRAWN, Some(&links))]].concat(), &[(UNTIL, Some(&until))]).await
}

/// Creates the fallback CA, so that losing only the trust bundle withdraws nothing. Each operator process tries only
/// once: it must not race with a user who deletes both, nor with an issuer whose CA Secret has the same name.
pub async fn prepare(secret_ctx: &SecretContext<'_>, trust: &Trust) -> Result<(), Failure> {
    if secret_ctx.issuance(|known| known.has_fallback_ca) {
        return Ok(());
    }
    match read(secret_ctx).await {
        Ok(stored) if !stored.exists() => drop(Authorities::reconcile(secret_ctx, trust).await?),
        // The issuer may sign with what the Secret holds now, even if the operator has created it.
        Ok(_) | Err(Failure::Foreign(_)) => {}
        Err(failure) => return Err(failure),
    }
    secret_ctx.issuance(|known| known.has_fallback_ca = true);
    Ok(())
}

async fn read(secret_ctx: &SecretContext<'_>) -> Result<ManagedSecret, Failure> {
    ManagedSecret::read(
        secret_ctx,
        &names::ca_secret(&secret_ctx.name),
        secret::TLS,
        owner(&secret_ctx.objects.cluster),
    )
    .await
}
