//! The operator's fallback CA, for clusters whose certificates come from cert-manager. Certificates cannot be revoked.
//! So after a key is stolen, nodes must distrust the issuer's CA until the stolen certificates have expired, and the
//! fallback CA signs meanwhile.

use super::authority::Authorities;
use super::keeper::{Keeper, owner, seconds};
use super::secret::{self, BLANK, Stored};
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

/// Certificates that nodes must refuse.
pub struct Withdrawn {
    links: Vec<Certificate>,
    until: Timestamp,
}

impl Withdrawn {
    /// Reads the record of withdrawn certificates. If the user has deleted both the CA and the trust bundle of a
    /// running cluster, first withdraws the certificates in `secrets`.
    pub async fn keep(
        keeper: &Keeper<'_>,
        trust: &Trust,
        secrets: &[&Stored],
    ) -> Result<Option<Withdrawn>, Failure> {
        let mut stored = match read(keeper).await {
            // The issuer's own CA may have this name.
            Err(Failure::Foreign(_)) => return Ok(None),
            stored => stored?,
        };
        if !stored.exists() && trust.pem.is_empty() && !keeper.nodes.is_empty() {
            withdraw(keeper, &mut stored, secrets).await?;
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

async fn withdraw(keeper: &Keeper<'_>, stored: &mut Stored, secrets: &[&Stored]) -> Result<(), Failure> {
    let chain = |secret: &&Stored| Certificate::all(CERTIFICATE, secret.text(CERTIFICATE)?).ok();
    let chains: Vec<Vec<Certificate>> = secrets.iter().filter_map(chain).collect();
    let Some(last) = chains.iter().map(|chain| seconds(chain[0].not_after)).max() else { return Ok(()) };
    // The certificates of clients may be newer.
    let until = i64::try_from(last.max(keeper.now + LIFETIME)).unwrap_or(i64::MAX);
    let until = Timestamp::from_second(until).unwrap_or(Timestamp::MAX).to_string();
    let links: String = chains.iter().flatten().map(Certificate::pem).collect();
    stored.write(keeper, &[BLANK, &[(WITHDRAWN, Some(&links))]].concat(), &[(UNTIL, Some(&until))]).await
}

/// Creates the fallback CA, so that losing only the trust bundle withdraws nothing. Each operator process tries only
/// once: it must not race with a user who deletes both, nor with an issuer whose CA Secret has the same name.
pub async fn prepare(keeper: &Keeper<'_>, trust: &Trust) -> Result<(), Failure> {
    if keeper.issuance(|known| known.has_reserve) {
        return Ok(());
    }
    match read(keeper).await {
        Ok(stored) if !stored.exists() => drop(Authorities::keep(keeper, trust).await?),
        // The issuer may sign with what the Secret holds now, even if the operator has created it.
        Ok(_) | Err(Failure::Foreign(_)) => {}
        Err(failure) => return Err(failure),
    }
    keeper.issuance(|known| known.has_reserve = true);
    Ok(())
}

async fn read(keeper: &Keeper<'_>) -> Result<Stored, Failure> {
    Stored::read(keeper, &names::ca_secret(&keeper.name), secret::TLS, owner(&keeper.objects.cluster)).await
}
