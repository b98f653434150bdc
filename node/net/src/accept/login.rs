//! Audits which credentials are in use. The audit has no lines for allowed reads, so without these nobody could tell
//! whether a reader or an idle watch still depends on a token or certificate that is being replaced.

use super::{Entrance, Origin};
use crate::audit::Line;
use dtkv_node_base::clock;
use std::fmt;

/// An open connection is audited again once in each period of this length.
const PERIOD_SECONDS: u64 = 600;

/// The credentials that a connection has used last.
pub(super) struct Login {
    identity: String,
    fingerprint: Option<String>,
    /// Kept to check it again, because a connection stays open when its token is withdrawn or expires.
    token: Option<String>,
    /// The period of the last line. All connections share the periods, so that their lines add up to one.
    period: u64,
}

/// Omits the token.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({})", self.identity)
    }
}

impl Login {
    fn line(&self, origin: &Origin) -> Line {
        Line {
            who: self.identity.clone(),
            fingerprint: self.fingerprint.clone(),
            from: Some(origin.address),
            verb: "login",
            count: 1,
            outcome: "ok",
            ..Line::default()
        }
    }
}

impl Entrance {
    /// Audits the accepted credentials of a call, unless they are the last ones that its connection has used. `token` is
    /// `None` if a certificate has identified the caller.
    pub fn record_login(
        &self,
        origin: &Origin,
        identity: &str,
        fingerprint: Option<&str>,
        token: Option<&str>,
    ) {
        let mut last = origin.login.lock();
        let is_same =
            |login: &Login| login.identity == identity && login.fingerprint.as_deref() == fingerprint;
        if last.as_ref().is_some_and(is_same) {
            return;
        }
        let login = Login {
            identity: identity.to_owned(),
            fingerprint: fingerprint.map(str::to_owned),
            token: token.map(str::to_owned),
            period: clock::wall_seconds() / PERIOD_SECONDS,
        };
        self.audit.summarize(login.line(origin));
        *last = Some(login);
    }

    /// Audits the credentials of an open connection again, if a new period has begun and they are still accepted.
    pub(super) fn repeat_login(
        &self,
        origin: &Origin,
        now_seconds: u64,
        accepts_token: impl Fn(&str) -> bool,
    ) {
        let period = now_seconds / PERIOD_SECONDS;
        let mut last = origin.login.lock();
        let Some(login) = last.as_mut().filter(|login| login.period != period) else { return };
        login.period = period;
        let line = login.line(origin);
        // A token takes precedence, but revoking the certificate would still cut the connection.
        if let Some(shown) = &origin.certificate
            && let Some(identity) = &shown.identity
            && *identity != login.identity
        {
            let fingerprint = Some(shown.fingerprint.to_string());
            self.audit.summarize(Line { who: identity.clone(), fingerprint, ..line.clone() });
        }
        if login.token.as_deref().is_none_or(accepts_token) {
            self.audit.summarize(line);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::PortKind;
    use dtkv_node_base::config::Config;
    use serde_json::Value;
    use std::net::IpAddr;

    #[test]
    fn credentials_are_audited_at_their_first_use_and_while_their_connection_is_open() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut config = Config::default();
        config.audit.file = Some(file.path().to_owned());
        let entrance = Entrance::new(&config, &prometheus::Registry::new());
        let open =
            entrance.tracker.enter(Origin::new(PortKind::Client, IpAddr::from([10, 0, 0, 1]), true, None));
        for fingerprint in ["old", "old", "new", "new"] {
            entrance.record_login(&open.origin, "token:a", Some(fingerprint), Some("secret"));
        }
        let later = clock::wall_seconds() + PERIOD_SECONDS;
        entrance.check_connections(later, |_| true);
        entrance.check_connections(later, |_| true);
        drop(open);
        entrance.check_connections(later + PERIOD_SECONDS, |_| true);
        entrance.audit.flush();

        let text = std::fs::read_to_string(file.path()).unwrap();
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let count = |fingerprint: &str| -> u64 {
            let own = lines.iter().filter(|line| line["fingerprint"] == fingerprint);
            own.filter_map(|line| line["count"].as_u64()).sum()
        };
        assert_eq!((count("old"), count("new")), (1, 2), "{text}");
    }
}
