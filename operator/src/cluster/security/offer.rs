//! Stages certificates from cert-manager, so that a bad one never reaches a pod. cert-manager writes into Secrets that
//! no pod mounts. The operator copies such an offered certificate to its holder's Secret once it is valid and its
//! verifiers trust its CA.

use super::access::revocation;
use super::cert_manager;
use super::certificates::Certificates;
use super::holder::{Holder, urgent_names};
use super::issued::{self, Issued};
use super::secret::{BLANK, ManagedSecret, PAIR};
use super::secret_ctx::SecretContext;
use super::trust::Trust;
use crate::failure::Failure;
use crate::security::leaf::{LIFETIME, Leaf, URGENT};
use crate::security::offer::{ISSUANCE_TIMEOUT, Requests, next_request};
use crate::security::trust::Phase;
use dtkv_crds::IssuerRef;
use dtkv_credentials::issue::Pair;
use dtkv_credentials::names::Role;
use dtkv_credentials::{CERTIFICATE, KEY};
use dtkv_operator_decide::observed::Loaded;
use serde_json::json;

/// Annotation on cert-manager's Secret with the [`Requests`].
pub const REQUESTS: &str = "dtkv.dev/requests";
/// cert-manager reissues a certificate if this annotation of its Secret names another issuer, and then corrects the
/// annotation. Unlike `cmctl renew`, this trick needs no permission for the status of a `Certificate`.
const ISSUER: &str = "cert-manager.io/issuer-name";
const NO_ISSUER: &str = "dtkv.dev/renewal-requested";

/// The certificate that cert-manager has staged for one holder.
pub struct Offer {
    /// cert-manager's Secret.
    pub stored: ManagedSecret,
    pub issued: Result<Issued, Failure>,
    /// Whether cert-manager keeps the certificate up to date.
    progress: Result<(), Failure>,
    requests: Option<Requests>,
}

impl Offer {
    /// Applies the holder's `Certificate`, and reads the staged result.
    pub async fn fetch(
        secret_ctx: &SecretContext<'_>,
        issuer: &IssuerRef,
        holder: &Holder,
    ) -> Result<Offer, Failure> {
        let live = cert_manager::find(secret_ctx, holder).await?;
        let mut stored = holder.read_issued(secret_ctx).await?;
        // Create the Secret ourselves, with an owner. cert-manager would leave its own behind, and OpenShift requires
        // the `delete` permission to add an owner later.
        let data = if stored.exists() { &[] } else { BLANK };
        stored.write(secret_ctx, data, &[]).await?;
        let live = cert_manager::ensure(secret_ctx, issuer, holder, live).await?;
        let requests: Option<Requests> =
            stored.annotation(REQUESTS).and_then(|text| serde_json::from_str(text).ok());
        let asked = requests.map(|it| it.last);
        let is_pending = stored.annotation(ISSUER) == Some(NO_ISSUER);
        let unanswered = if is_pending { asked } else { None };
        let progress = match live.progress(unanswered, secret_ctx.now) {
            // A renewal that the operator has just asked for changes no condition.
            Err(Failure::Waiting(_))
                if asked.is_some_and(|at| secret_ctx.now.abs_diff(at) <= ISSUANCE_TIMEOUT) =>
            {
                Ok(())
            }
            progress => progress,
        };
        Ok(Offer { issued: Issued::check(secret_ctx, holder, &stored), stored, progress, requests })
    }

    /// Copies the staged certificate to the holder's Secret if it is acceptable, and requests reissuance if a better
    /// one may be available.
    pub async fn take(
        mut self,
        secret_ctx: &SecretContext<'_>,
        certificates: &Certificates,
        holder: &Holder,
        in_use: &mut ManagedSecret,
    ) -> Result<(), Failure> {
        let trust = &certificates.trust;
        let mut files = holder.trusted_files(trust).to_vec();
        let mut is_outdated = false;
        let mut verdict = Ok(());
        if let Ok(issued) = &self.issued {
            let (leaf, credentials) = certificates.usable(holder, Some(issued.pair.clone())).ok().unzip();
            let is_revoked =
                credentials.is_some_and(|it| revocation::covers(&secret_ctx.objects.cluster, &it));
            is_outdated =
                leaf.as_ref().is_none_or(|leaf| may_have_successor(secret_ctx, trust, issued, leaf));
            is_outdated |= is_revoked;
            is_outdated |= certificates.has_unknown_ca && matches!(holder.name.role, Role::Node(_));
            let current = in_use.pair(PAIR);
            let replaces = match &leaf {
                Some(leaf) => self.replaces(secret_ctx, certificates, holder, current, (issued, leaf)),
                None => Err(self.unknown_ca(secret_ctx, holder)),
            };
            if matches!(replaces, Ok(true)) && !is_revoked {
                let Pair { certificate, key } = &issued.pair;
                files.extend([(CERTIFICATE, Some(certificate.as_str())), (KEY, Some(key.as_str()))]);
            }
            verdict = replaces.map(drop);
        }
        if (in_use.exists() && !trust.phases.is_empty()) || files.iter().any(|(key, _)| *key == KEY) {
            in_use.write(secret_ctx, &files, &[(cert_manager::MANAGED, None)]).await?;
        }
        let failures = [self.progress.as_ref().err(), self.issued.as_ref().err(), verdict.as_ref().err()];
        let has_failed = failures.iter().flatten().any(|failure| !failure.is_harmless());
        self.request_reissue(secret_ctx, is_outdated || has_failed).await?;
        self.progress.and(self.issued.map(drop)).and(verdict)
    }

    /// Whether a staged certificate of a trusted CA should replace the current one now.
    fn replaces(
        &self,
        secret_ctx: &SecretContext<'_>,
        certificates: &Certificates,
        holder: &Holder,
        current: Option<Pair>,
        (issued, leaf): (&Issued, &Leaf),
    ) -> Result<bool, Failure> {
        let Ok((old, credentials)) = certificates.usable(holder, current) else { return Ok(true) };
        let term = issued::term(&credentials.path()?);
        let lasts_longer = issued.term.ends > term.ends;
        if issued.ca_ends < term.ends.min(secret_ctx.now + URGENT) {
            let name = &holder.secret;
            return Err(Failure::Unusable(format!(
                "Certificate {name} was issued, but its CA expires before the certificate in use; renew that CA"
            )));
        }
        let lacks_names = !old.names.is_superset(&urgent_names(secret_ctx, holder));
        if lacks_names || (term.is_nearly_over(secret_ctx.now) && lasts_longer) {
            return Ok(true);
        }
        let is_loaded =
            |node: &Option<Loaded>| node.as_ref().is_some_and(|it| it.authorities.contains(&leaf.issuer));
        // Only nodes verify the certificates of the operator and of clients, so these can switch as soon as all nodes
        // have loaded the CA.
        let is_trusted = leaf.issuer == old.issuer
            || certificates.trust.phases.get(&leaf.issuer) == Some(&Phase::Signing)
            || (!matches!(holder.name.role, Role::Node(_)) && secret_ctx.nodes.values().all(is_loaded));
        Ok(is_trusted && (lasts_longer || self.progress.is_ok()))
    }

    /// Records that cert-manager has used an untrusted CA. A CA becomes trusted only by signing a valid node
    /// certificate, so this makes the nodes request reissuance.
    fn unknown_ca(&self, secret_ctx: &SecretContext<'_>, holder: &Holder) -> Failure {
        secret_ctx.issuance(|known| known.has_unknown_ca = true);
        let why =
            format!("the CA of Certificate {} has signed no usable certificate for a node", holder.secret);
        if self.requests.is_some_and(|it| secret_ctx.now.abs_diff(it.first) > ISSUANCE_TIMEOUT) {
            Failure::Unusable(format!("{why}; see the condition TlsReady of the cluster"))
        } else {
            Failure::Waiting(why)
        }
    }

    async fn request_reissue(
        &mut self,
        secret_ctx: &SecretContext<'_>,
        is_wanted: bool,
    ) -> Result<(), Failure> {
        if self.stored.annotation(ISSUER) == Some(NO_ISSUER)
            || matches!(self.progress, Err(Failure::Waiting(_)))
        {
            return Ok(());
        }
        let ends = self.issued.as_ref().ok().map(|issued| issued.term.ends);
        let written = match (is_wanted, next_request(self.requests, ends, secret_ctx.now)) {
            (false, _) => self.stored.write(secret_ctx, &[], &[(REQUESTS, None)]).await,
            (true, None) => Ok(()),
            (true, Some(requests)) => {
                secret_ctx.expect_certificates();
                let requests = json!(requests).to_string();
                self.stored
                    .write(secret_ctx, &[], &[(REQUESTS, Some(&requests)), (ISSUER, Some(NO_ISSUER))])
                    .await
            }
        };
        // cert-manager may have written the Secret meanwhile.
        match written {
            Err(failure) if !failure.is_harmless() => Err(failure),
            _ => Ok(()),
        }
    }
}

/// Whether the issuer has rotated its CA by now, or should have. cert-manager does not reissue certificates for that
/// reason.
fn may_have_successor(secret_ctx: &SecretContext<'_>, trust: &Trust, issued: &Issued, leaf: &Leaf) -> bool {
    let lacks = |fingerprint: &String| issued.cas.iter().all(|ca| ca.fingerprint != *fingerprint);
    let is_replaced = matches!(trust.phases.get(&leaf.issuer), Some(Phase::Replaced | Phase::Unused(_)));
    is_replaced || trust.announced().any(|(ca, _)| lacks(ca)) || issued.ca_ends < secret_ctx.now + LIFETIME
}
