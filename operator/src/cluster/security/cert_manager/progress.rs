//! Interprets the status of a `Certificate`. `Ready` alone is not enough: it stays true while renewals fail, until the
//! certificate has expired.

use super::Certificate;
use crate::failure::Failure;
use crate::security::offer::ISSUANCE_TIMEOUT;
use dtkv_operator_decide::observed::Seconds;
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Value, json};

impl Certificate {
    /// Fails unless the certificate is up to date. `unanswered` is the time of the operator's pending request for
    /// reissuance.
    pub(in crate::cluster::security) fn progress(
        &self,
        unanswered: Option<Seconds>,
        now: Seconds,
    ) -> Result<(), Failure> {
        let name = self.name_any();
        // With its feature ServerSideApply, cert-manager leaves this condition after a success too.
        let has_failed = |it: &&Value| self.is_current(it) && it["reason"] != "Issued";
        if let Some(failed) = self.condition("Issuing", "False").filter(has_failed) {
            let why = failed["message"].as_str().unwrap_or_default();
            return Err(Failure::Unusable(format!("cert-manager cannot issue Certificate {name}: {why}")));
        }
        let said: String =
            self.conditions().filter_map(|it| Some(format!("; {}", it["message"].as_str()?))).collect();
        if self.is_overdue(unanswered, now) {
            return Err(Failure::Unusable(format!(
                "Certificate {name} is overdue: check that cert-manager runs, and that the issuer is ready and its requests are approved{said}"
            )));
        }
        if self.condition("Ready", "True").is_some_and(|it| self.is_current(it)) {
            Ok(())
        } else {
            Err(Failure::Waiting(format!("cert-manager has not issued Certificate {name}{said}")))
        }
    }

    fn is_overdue(&self, unanswered: Option<Seconds>, now: Seconds) -> bool {
        let renewal = time(&self.status["renewalTime"]);
        let issuing = self.condition("Issuing", "True").and_then(|it| time(&it["lastTransitionTime"]));
        let has_conditions = self.conditions().next().is_some();
        let created = if has_conditions { None } else { time(&json!(self.metadata.creation_timestamp)) };
        // Shorten the timeout for short-lived certificates, so that they too are reported before they expire.
        let half_margin =
            time(&self.status["notAfter"]).zip(renewal).map(|(end, renewal)| end.saturating_sub(renewal) / 2);
        let timeout = half_margin.map_or(ISSUANCE_TIMEOUT, |half_margin| half_margin.min(ISSUANCE_TIMEOUT));
        [renewal, issuing, created, unanswered]
            .into_iter()
            .flatten()
            .any(|due| now.saturating_sub(due) > timeout)
    }

    fn conditions(&self) -> impl Iterator<Item = &Value> {
        self.status["conditions"].as_array().into_iter().flatten()
    }

    fn condition(&self, kind: &str, status: &str) -> Option<&Value> {
        self.conditions().find(|it| it["type"] == kind && it["status"] == status)
    }

    /// Whether a condition describes the present specification.
    fn is_current(&self, condition: &Value) -> bool {
        condition["observedGeneration"].as_i64().is_none_or(|seen| Some(seen) >= self.metadata.generation)
    }
}

fn time(value: &Value) -> Option<Seconds> {
    value.as_str()?.parse::<Timestamp>().ok()?.as_second().try_into().ok()
}
