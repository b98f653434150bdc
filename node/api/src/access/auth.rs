//! Authentication: identifies a caller when its call begins, and again during a stream when the rules change.

use super::grants::Grants;
use super::policy::{Grantee, Login, Policy, Principal};
use super::veto::Veto;
use super::{AccessControl, Need, Right};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue};
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_credentials::access_file::{ANYONE, Mode};
use dtkv_credentials::{owner, token};
use dtkv_node_base::clock;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::peer_v1::Person;
use dtkv_node_net::accept::{EXPIRY_GRACE_SECONDS, Origin};
use dtkv_node_net::audit::{Line, shortened};
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The wall clock may jump, so a stream checks the expiry of its token at least this often.
const EXPIRY_INTERVAL_SECONDS: u64 = 60;
const CONNECTIONS_RETRY_AFTER_MS: u32 = 1_000;

/// The identity and grants of the caller of one call, under one version of the rules.
#[derive(Clone)]
pub struct AuthContext {
    pub(super) control: Arc<AccessControl>,
    pub(super) call: &'static str,
    pub(super) mode: Mode,
    pub(super) grantee: Arc<Grantee>,
    /// The caller's connection. `None` for a call that a peer has forwarded.
    pub(super) origin: Option<Arc<Origin>>,
    pub(super) veto: Option<Veto>,
    /// The name and the host that the caller has given.
    pub(super) claims: Option<Arc<v1::OwnerLabel>>,
    /// The reason that the caller has given for its writes.
    pub(super) reason: Option<Arc<str>>,
    /// Whether the call has entered through the HTTP API.
    pub(super) is_http: bool,
    pub(super) authorization: Option<HeaderValue>,
    /// When the token expires, in seconds since the Unix epoch.
    pub(super) not_after: Option<u64>,
    /// The fingerprint of the accepted token, or else of the certificate. `None` for a call that a peer has forwarded.
    pub(super) fingerprint: Option<Arc<str>>,
    pub(super) policies: watch::Receiver<Arc<Policy>>,
}

impl AccessControl {
    /// Authenticates a call, and counts its connection against the limit of its identity.
    ///
    /// # Errors
    /// If the certificate is revoked. If access is enforced, also if the token is not accepted or the identity has too
    /// many connections.
    pub fn authenticate(
        self: &Arc<Self>,
        call: &'static str,
        origin: Arc<Origin>,
        authorization: Option<HeaderValue>,
    ) -> Result<AuthContext, Failure> {
        let auth = self.identify(call, origin, authorization, 0)?;
        auth.count_connection()?;
        auth.record_login();
        Ok(auth)
    }

    /// Closes the connections that are due, and audits the credentials of the others if the current rules accept them.
    /// This blocks.
    pub fn check_connections(&self, now_seconds: u64) {
        let policy = self.policy.borrow().clone();
        self.entrance.check_connections(now_seconds, |text| {
            let login = policy.log_in(text, now_seconds);
            login.is_ok_and(|(_, not_after, _)| seconds_left(not_after, EXPIRY_GRACE_SECONDS) != Some(0))
        });
    }

    /// The context for a caller whom a peer has authenticated. It has the rights of `identity`, not those of the peer.
    pub fn trust_identity(self: &Arc<Self>, call: &'static str, identity: &str) -> AuthContext {
        self.unchecked(call, if identity.is_empty() { ANYONE } else { identity }).0
    }

    /// Like [`AccessControl::trust_identity`], and a user also gets the rights of its groups.
    pub(crate) fn trust_principal(
        self: &Arc<Self>,
        call: &'static str,
        principal: &Principal,
    ) -> AuthContext {
        if principal.person.is_empty() {
            return self.trust_identity(call, &principal.identity);
        }
        let (auth, policy) = self.unchecked(call, ANYONE);
        match Person::decode(&principal.person[..]) {
            Ok(person) => AuthContext { grantee: policy.user(&principal.identity, person, None), ..auth },
            Err(_) => auth,
        }
    }

    /// If the token names an unknown key id, returns a bounded wait for a refresh of the issuer's keys. Await it before
    /// [`AccessControl::auth`].
    #[inline]
    pub(crate) fn key_refresh(&self, headers: &HeaderMap) -> Option<impl Future<Output = ()> + use<>> {
        let text = bearer(headers.get(AUTHORIZATION)?)?;
        let policy = self.policy.borrow().clone();
        let discovery = policy.stale_discovery(text)?;
        Some(Box::pin(async move { discovery.request_refresh().await }))
    }

    fn unchecked(self: &Arc<Self>, call: &'static str, identity: &str) -> (AuthContext, Arc<Policy>) {
        let mut policies = self.policy.subscribe();
        let policy = policies.borrow_and_update().clone();
        let is_insider =
            identity != ANYONE && self.entrance.tls.loaded().is_some_and(|tls| tls.is_insider(identity));
        let grantee = if is_insider { policy.insider(identity) } else { policy.grantee(identity) };
        let control = self.clone();
        let mode = policy.mode;
        let (origin, veto, claims, reason, is_http, authorization, not_after, fingerprint) =
            Default::default();
        let auth = AuthContext {
            control,
            call,
            mode,
            grantee,
            origin,
            veto,
            claims,
            reason,
            is_http,
            authorization,
            not_after,
            fingerprint,
            policies,
        };
        (auth.with_veto(if is_insider { Veto::of_insider(self, identity) } else { None }), policy)
    }

    fn identify(
        self: &Arc<Self>,
        call: &'static str,
        origin: Arc<Origin>,
        authorization: Option<HeaderValue>,
        grace_seconds: u64,
    ) -> Result<AuthContext, Failure> {
        let certified = origin.certificate.as_ref().and_then(|shown| shown.identity.as_deref());
        let (auth, policy) = self.unchecked(call, certified.unwrap_or(ANYONE));
        // Forwarded calls skip these vetoes: the node where they entered has checked them.
        let lacks_rules = self.file.is_none() && !auth.grantee.is_insider && auth.veto.is_none();
        let stricter_peer = if lacks_rules { self.entrance.peers.stricter_peer() } else { None };
        let auth = auth.with_veto(stricter_peer.map(Veto::RulesMissing));
        let unknown_revocations = Veto::of_administrator(&auth, &policy);
        let auth = auth.with_veto(unknown_revocations);
        let checks_token = policy.mode != Mode::Off && auth.veto.is_none();
        let login = match &authorization {
            Some(token) if checks_token => Some(log_in(&policy, &origin, token, grace_seconds)),
            _ => None,
        };
        let fingerprint = origin.certificate.as_ref().map(|shown| shown.fingerprint.clone());
        let auth = AuthContext { origin: Some(origin), authorization, fingerprint, ..auth };
        auth.check_revocation(&policy)?;
        match login {
            None => Ok(auth),
            Some(Ok((grantee, not_after, fingerprint))) => {
                Ok(AuthContext { grantee, not_after, fingerprint, ..auth })
            }
            Some(Err(why)) => auth.failed_login(&why).map(|()| auth),
        }
    }
}

fn bearer(authorization: &HeaderValue) -> Option<&str> {
    let (scheme, text) = authorization.to_str().ok()?.split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && text.len() <= token::BYTES_MAX).then(|| text.trim())
}

fn log_in(
    policy: &Policy,
    origin: &Origin,
    authorization: &HeaderValue,
    grace_seconds: u64,
) -> Result<Login, String> {
    if !origin.is_tls && !origin.is_local() {
        return Err("it was sent in plaintext, where others can read it; replace it, and use TLS".to_owned());
    }
    let malformed =
        || format!("the metadata authorization must be `Bearer` and at most {} bytes", token::BYTES_MAX);
    let login = policy.log_in(bearer(authorization).ok_or_else(malformed)?, clock::wall_seconds())?;
    match seconds_left(login.1, grace_seconds) {
        Some(0) if !login.0.person.is_empty() => {
            Err(format!("it has expired; sign in again as {}", login.0.identity))
        }
        Some(0) => Err("it has expired; read it again from its file".to_owned()),
        _ => Ok(login),
    }
}

fn seconds_left(not_after: Option<u64>, grace_seconds: u64) -> Option<u64> {
    not_after.map(|end| end.saturating_add(grace_seconds).saturating_sub(clock::wall_seconds()))
}

impl AuthContext {
    /// The context that the gate has attached to a request.
    pub fn of<T>(request: &tonic::Request<T>) -> AuthContext {
        request.extensions().get().cloned().expect("the gate lets no call of the contract in without a pass")
    }

    /// Sets whether the call has entered through the HTTP API.
    pub fn over_http(self, is_http: bool) -> AuthContext {
        AuthContext { is_http, ..self }
    }

    /// Whether the call has entered through the HTTP API.
    pub fn is_http(&self) -> bool {
        self.is_http
    }

    /// The caller's identity, like `token:legacy`.
    pub fn identity(&self) -> &str {
        &self.grantee.identity
    }

    /// The caller, for a call that goes to a peer.
    pub(crate) fn principal(&self) -> Principal {
        Principal { identity: self.identity().to_owned(), person: self.grantee.person.clone() }
    }

    /// Why a caller that has shown a certificate still has no identity.
    pub fn nameless_certificate(&self) -> Option<String> {
        let shown = self.origin.as_ref()?.certificate.as_ref()?;
        (shown.identity.is_none() && self.identity() == ANYONE).then(|| {
            format!(
                "the certificate \"{}\" has no DNS name, and a common name or URI is not an identity; issue it with \
                 a DNS name in its subjectAltName",
                shortened(shown.subject.as_bytes())
            )
        })
    }

    /// Whether the current rules allow the caller to operate the cluster.
    pub fn may_operate(&self) -> bool {
        self.has_right_to_operate() || (self.mode != Mode::Enforce && self.control.is_operate_open)
    }

    pub(super) fn has_right_to_operate(&self) -> bool {
        match self.veto {
            Some(veto) => veto.permits(self, Need::Operate),
            None => self.grantee.grants.may_operate() || self.operates_locally(),
        }
    }

    pub(super) fn operates_locally(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| origin.is_local())
            && self.control.loopback_operates
            && (self.mode != Mode::Enforce || self.control.loopback_overrides_rules)
    }

    /// Whether the caller may use the client ids of other identities.
    pub fn may_act_for_owners(&self) -> bool {
        self.mode != Mode::Enforce || self.grantee.grants.may_operate()
    }

    /// The prefixes within which the caller may renew and drop an owner's temporary nodes, separated by spaces. `None`
    /// means all keys.
    pub fn writable_prefixes(&self, group: u32) -> Option<Vec<u8>> {
        if self.may_act_for_owners() {
            None
        } else {
            self.grantee.grants.writable_prefixes(&self.realm(group))
        }
    }

    /// The connection of the caller. None for a call that a peer has forwarded.
    pub fn origin(&self) -> Option<&Origin> {
        self.origin.as_deref()
    }

    /// Applies a veto, if there is one: the caller loses all grants, and that is enforced in every mode.
    fn with_veto(self, veto: Option<Veto>) -> AuthContext {
        match veto {
            None => self,
            _ => AuthContext {
                veto,
                mode: Mode::Enforce,
                grantee: Arc::new(Grantee::new(self.identity(), Grants::default())),
                ..self
            },
        }
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.policies.has_changed().unwrap_or(false)
            || seconds_left(self.not_after, EXPIRY_GRACE_SECONDS) == Some(0)
    }

    /// Waits until the rules change or the token expires, so that [`AuthContext::renew`] is due.
    pub async fn outdated(&self) {
        while !self.is_outdated() {
            let left = seconds_left(self.not_after, EXPIRY_GRACE_SECONDS).unwrap_or(u64::MAX);
            let wait = Duration::from_secs(left.min(EXPIRY_INTERVAL_SECONDS));
            let _ = tokio::time::timeout(wait, self.policies.clone().changed()).await;
        }
    }

    /// Identifies the caller of a stream again if the rules have changed or its token has expired. Returns whether it
    /// did.
    ///
    /// # Errors
    /// If the token or the certificate is no longer accepted.
    #[inline]
    pub fn renew(&mut self) -> Result<bool, Failure> {
        if !self.is_outdated() {
            return Ok(false);
        }
        let renewed = match self.origin.clone() {
            Some(origin) => {
                self.control.identify(self.call, origin, self.authorization.clone(), EXPIRY_GRACE_SECONDS)?
            }
            None => self.control.trust_principal(self.call, &self.principal()),
        };
        *self = AuthContext {
            claims: self.claims.take(),
            reason: self.reason.take(),
            is_http: self.is_http,
            ..renewed
        };
        self.record_login();
        Ok(true)
    }

    /// The answer to `WhoAmI`.
    pub fn describe(&self) -> v1::WhoAmIResponse {
        let certificate = self.origin.as_ref().and_then(|origin| origin.certificate.as_ref());
        let certificate = certificate.filter(|shown| shown.identity.as_deref() == Some(self.identity()));
        // Uses the token even while it is ignored, so that a client's id stays valid once access is enforced.
        let owner_prefix =
            self.claimed_owner().map(|name| owner::prefix(&name)).or(self.grantee.owner_prefix);
        let of_groups =
            self.grantee.missing_groups.iter().map(|why| format!("none for groups, because {why}"));
        v1::WhoAmIResponse {
            identity: self.identity().to_owned(),
            mode: self.mode.name().to_owned(),
            rules: self.grantee.grants.all().map(|grant| grant.text.clone()).chain(of_groups).collect(),
            may_operate: self.may_operate(),
            owner_prefix: owner_prefix.into_iter().flatten().collect(),
            not_after: self.not_after.or(certificate.map(|shown| shown.not_after)).unwrap_or(0),
            fingerprint: self.fingerprint.as_deref().unwrap_or_default().to_owned(),
        }
    }

    /// What the caller may do with keys.
    pub fn rights(&self) -> Vec<Right> {
        match self.mode {
            Mode::Enforce => self.grantee.grants.all().filter_map(|grant| grant.right()).collect(),
            _ => vec![Right::all()],
        }
    }

    /// Ties a client id to the caller, as the Rust client does. The result stays the same when access is enforced.
    pub fn bind(&self, id: [u8; 16]) -> [u8; 16] {
        let identity = self.claimed_owner().unwrap_or_else(|| self.identity().to_owned());
        if identity == ANYONE { id } else { owner::bind(&identity, id) }
    }

    /// A copy of the context for a call with another name.
    pub fn for_call(&self, call: &'static str) -> AuthContext {
        AuthContext { call, ..self.clone() }
    }

    /// Starts a line of the audit log about this caller.
    pub fn line(&self, verb: &'static str) -> Line {
        let from = self.origin.as_ref().map(|origin| origin.address);
        let fingerprint = self.fingerprint.as_deref().map(str::to_owned);
        Line {
            who: self.identity().to_owned(),
            fingerprint,
            from,
            verb,
            call: self.call,
            count: 1,
            ..Line::default()
        }
    }

    fn record_login(&self) {
        let Some(origin) = &self.origin else { return };
        if self.mode != Mode::Off && self.identity() != ANYONE {
            // In the mode `log`, a certificate identifies the caller if its token is refused.
            let is_certified = self.identity().starts_with("cert:");
            let token = self.authorization.as_ref().filter(|_| !is_certified).and_then(bearer);
            self.control.entrance.record_login(origin, self.identity(), self.fingerprint.as_deref(), token);
        }
    }

    pub(super) fn record_refusal(&self, line: Line) {
        self.control.refused.with_label_values(&[line.outcome]).inc_by(line.count);
        self.control.entrance.audit.refusal(line);
    }

    /// The identity in the token, whether it is accepted or not.
    fn claimed(&self) -> Option<String> {
        self.authorization.as_ref().and_then(bearer).and_then(token::claimed_identity)
    }

    fn claimed_owner(&self) -> Option<String> {
        self.authorization.as_ref().and_then(bearer).and_then(token::claimed_owner)
    }

    fn failed_login(&self, why: &str) -> Result<(), Failure> {
        let claimed =
            self.claimed().map_or_else(String::new, |who| format!(" of {}", shortened(who.as_bytes())));
        let message = format!("the token{claimed} is not accepted: {why}");
        let is_enforced = self.mode == Mode::Enforce;
        let outcome = if is_enforced { "unauthenticated" } else { "logged" };
        self.record_refusal(Line { outcome, detail: Some(message.clone()), ..self.line("login") });
        if is_enforced { Err(Failure::new(Reason::Unauthenticated, message)) } else { Ok(()) }
    }

    fn count_connection(&self) -> Result<(), Failure> {
        let Some(origin) = &self.origin else { return Ok(()) };
        if self.mode != Mode::Enforce || self.grantee.is_insider {
            return Ok(());
        }
        let by_address = self.grantee.owner_prefix.is_none().then(|| origin.address.to_string());
        let who = by_address.as_deref().unwrap_or(self.identity());
        let limit = self.control.connections_max;
        if self.control.entrance.tracker.count_for(origin, who, limit) {
            return Ok(());
        }
        origin.close_soon();
        self.record_refusal(Line { outcome: "connections", ..self.line("connect") });
        let message = format!(
            "{who} has {limit} connections to this node, which is the limit (limits.connections_per_identity_max); \
             share one client in each process"
        );
        Err(Failure::overloaded(Limit::IdentityConnections, message, CONNECTIONS_RETRY_AFTER_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::config::Config;
    use dtkv_node_net::accept::{AcceptLimits, AcceptMetrics, Entrance, Port};
    use dtkv_node_net::tls::PortKind;
    use futures::StreamExt;
    use prometheus::{IntCounter, IntGauge};
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};
    use tonic::transport::server::Connected;

    #[tokio::test]
    async fn the_audit_names_an_idle_connection_only_while_its_token_is_accepted() {
        let directory = tempfile::tempdir().unwrap();
        let [rules, audit] = ["access.toml", "audit.log"].map(|name| directory.path().join(name));
        let mut config = Config::default();
        config.access.file = Some(rules.clone());
        config.audit.file = Some(audit.clone());
        let registry = prometheus::Registry::new();
        let entrance = Arc::new(Entrance::new(&config, &registry));
        let control = Arc::new(AccessControl::new(&config, entrance.clone(), &registry));
        let accept = |tokens: &[&str]| {
            let hashes: Vec<String> = tokens.iter().map(|text| token::hash(text)).collect();
            std::fs::write(&rules, format!("mode = 'enforce'\n[tokens]\napp = {hashes:?}\n")).unwrap();
            control.reload();
            assert_eq!(control.problem(), None);
        };
        let [old, new] = [(); 2].map(|()| token::generate("app").unwrap());
        accept(&[&old]);

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut caller = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        caller.write_all(b"GET / HTTP/1.1\r\n").await.unwrap();
        let handshake_timeout = Duration::from_secs(60);
        let limits = AcceptLimits { connections_max: 1, late_max: 0, handshakes_max: 1, handshake_timeout };
        let metrics = AcceptMetrics {
            open: IntGauge::new("open", "open").unwrap(),
            refused: IntCounter::new("refused", "refused").unwrap(),
        };
        let port = Port::new(listener, PortKind::Client, entrance.clone(), limits, metrics);
        let connection = Box::pin(port.incoming()).next().await.unwrap().unwrap();
        let authorization = HeaderValue::from_str(&format!("Bearer {old}")).unwrap();
        control.authenticate("Get", connection.connect_info(), Some(authorization)).unwrap();

        let logins_after = |hours: u64| -> u64 {
            control.check_connections(clock::wall_seconds() + hours * 3_600);
            entrance.audit.flush();
            let text = std::fs::read_to_string(&audit).unwrap();
            let lines = text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
            lines.filter(|line| line["verb"] == "login").filter_map(|line| line["count"].as_u64()).sum()
        };
        accept(&[&old, &new]);
        assert_eq!(logins_after(1), 2);
        accept(&[&new]);
        assert_eq!(logins_after(2), 2);
    }

    #[tokio::test]
    async fn a_stream_is_judged_again_a_while_after_its_token_has_expired() {
        let control =
            Arc::new(AccessControl::new(&Config::default(), Arc::default(), &prometheus::Registry::new()));
        let expired = |ago: u64| AuthContext {
            not_after: Some(clock::wall_seconds() - ago),
            ..control.trust_identity("", "")
        };
        assert_eq!(expired(1).renew(), Ok(false));
        let mut auth = expired(EXPIRY_GRACE_SECONDS - 1);
        auth.outdated().await;
        assert_eq!(auth.renew(), Ok(true));
    }
}
