//! Authorization: checks the needs of a call against the caller's grants.

use super::veto::Veto;
use super::{AuthContext, Need, Realm};
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1::failure::Reason;
use dtkv_credentials::access_file::{Mode, Verb};
use dtkv_credentials::names::{Name, Role};
use dtkv_credentials::owner;
use dtkv_node_base::failure::Failure;
use dtkv_node_net::audit::{Line, shortened};

/// The check of one call or frame.
pub(super) struct Check<'p> {
    auth: &'p AuthContext,
    realm: Realm,
    /// The first need that no rule meets.
    denial: Option<Denial>,
    /// The number of operations with an unmet need.
    denied: u64,
    /// Whether the current operation has an unmet need.
    is_denied: bool,
}

struct Denial {
    line: Line,
    message: String,
    is_refused: bool,
}

impl AuthContext {
    /// Checks a call that has a single need. `group` matters only if the need concerns keys.
    ///
    /// # Errors
    /// `FORBIDDEN`.
    pub fn require(&self, group: u32, need: Need<'_>) -> Result<(), Failure> {
        match need {
            Need::Operate if self.mode == Mode::Off && self.may_operate() => Ok(()),
            Need::Operate => self.check_in(Realm::Group(group), |report| report(need)),
            _ => self.check_call(group, |report| report(need)),
        }
    }

    /// Checks a call on keys, which `needs` describes.
    ///
    /// # Errors
    /// `FORBIDDEN`.
    pub fn check_call(
        &self,
        group: u32,
        needs: impl FnOnce(&mut dyn FnMut(Need<'_>)),
    ) -> Result<(), Failure> {
        match self.mode {
            _ if self.is_catalog(group) => self.require(0, Need::Operate),
            Mode::Off => Ok(()),
            _ => self.check_in(self.realm(group), needs),
        }
    }

    /// Authorizes a call before its keyspace is looked up, so that a refused caller does not learn whether the keyspace
    /// exists, and no shard gets a part of the call. In the mode `log`, denials are left to the checks for each shard.
    pub(crate) fn check_keyspace(
        &self,
        name: &str,
        needs: impl FnOnce(&mut dyn FnMut(Need<'_>)),
    ) -> Result<(), Failure> {
        if self.mode == Mode::Enforce {
            self.check_in(Realm::Keyspace(name.into(), None), needs)
        } else {
            Ok(())
        }
    }

    /// Whether the caller may see a keyspace in the catalog.
    pub(crate) fn may_see(&self, name: &str) -> bool {
        self.mode != Mode::Enforce
            || self.may_operate()
            || self.grantee.grants.has_any_in(&Realm::Keyspace(name.into(), None))
    }

    /// Whether the caller has any right in a group, so that its requests may count for the keyspace. Nothing is audited.
    pub(crate) fn may_use(&self, group: u32) -> bool {
        self.mode != Mode::Enforce || self.may_operate() || self.grantee.grants.has_any_in(&self.realm(group))
    }

    #[inline]
    pub(super) fn is_catalog(&self, group: u32) -> bool {
        group == CATALOG_GROUP && self.realm(group) == Realm::Catalog
    }

    fn check_in(&self, realm: Realm, needs: impl FnOnce(&mut dyn FnMut(Need<'_>))) -> Result<(), Failure> {
        let mut check = Check::new(self, realm);
        needs(&mut |need| check.need(need));
        check.end_operation();
        check.finish()
    }

    pub(super) fn is_own(&self, client: &[u8]) -> bool {
        self.grantee.owner_prefix.map_or(!owner::is_bound(client), |prefix| client.starts_with(&prefix))
    }
}

impl<'p> Check<'p> {
    pub fn new(auth: &'p AuthContext, realm: Realm) -> Check<'p> {
        Check { auth, realm, denial: None, denied: 0, is_denied: false }
    }

    /// Checks one need of the current operation, and remembers the first denial.
    #[inline]
    pub fn need(&mut self, need: Need<'_>) {
        let auth = self.auth;
        let realm = &self.realm;
        let grants = &self.auth.grantee.grants;
        let is_met = match need {
            Need::Read(key) => grants.find(Verb::Read, realm, key).is_some(),
            Need::Write(key) => grants.find(Verb::Write, realm, key).is_some(),
            Need::AnyWrite => grants.has(Verb::Write, realm) || grants.may_operate(),
            Need::AnyRule => !grants.is_empty() || auth.has_right_to_operate(),
            Need::Group => grants.has_any_in(realm) || grants.may_operate(),
            Need::Owner(client) => auth.is_own(client) || grants.may_operate(),
            Need::Owned(client) => {
                let is_own = auth.grantee.owner_prefix.is_some_and(|prefix| client.starts_with(&prefix));
                (is_own && grants.has_any_in(realm)) || grants.find(Verb::Read, realm, b"").is_some()
            }
            Need::Operate => auth.has_right_to_operate(),
        };
        if !auth.veto.map_or(is_met, |veto| veto.permits(auth, need)) {
            self.is_denied = true;
            self.denial.get_or_insert_with(|| Denial::new(auth, realm, need));
        }
    }

    /// Ends the current operation. Returns whether it is refused.
    #[inline]
    pub fn end_operation(&mut self) -> bool {
        self.denied += u64::from(self.is_denied);
        std::mem::take(&mut self.is_denied) && self.auth.mode == Mode::Enforce
    }

    /// Audits the denial, if there is one. Returns the failure for the first refused operation.
    pub fn finish(self) -> Result<(), Failure> {
        let Some(Denial { line, message, is_refused }) = self.denial else { return Ok(()) };
        // This node may just not know the shard's keyspace yet. The caller may have the right, so let it try another
        // node.
        if is_refused && let Some(id) = self.realm.unknown_shard(|| self.auth.grantee.grants.has_keyspaces())
        {
            return Err(Failure::new(
                Reason::GroupNotFound,
                format!("this node knows no keyspace with the shard g{id}"),
            ));
        }
        let veto_failure = self.auth.veto.map(Veto::failure);
        let detail = veto_failure.as_ref().map(|failure| failure.message.clone()).or(line.detail);
        self.auth.record_refusal(Line { count: self.denied, detail, ..line });
        if is_refused {
            Err(veto_failure.unwrap_or_else(|| Failure::new(Reason::Forbidden, message)))
        } else {
            Ok(())
        }
    }
}

/// The cluster of this node, if the caller has the administrator's certificate of another one, as after a restore.
fn own_cluster_if_foreign_operator(auth: &AuthContext) -> Option<String> {
    let name = Name::parse(auth.identity().strip_prefix("cert:")?)?;
    let own = auth.control.entrance.tls.state().cluster;
    (name.role == Role::Operator && name.cluster != own).then_some(own)
}

impl Denial {
    #[cold]
    fn new(auth: &AuthContext, realm: &Realm, need: Need<'_>) -> Denial {
        let has_credentials = auth.grantee.owner_prefix.is_some();
        let (verb, key) = match need {
            Need::Read(key) => ("read", Some(shortened(key))),
            Need::Write(key) => ("write", Some(shortened(key))),
            Need::Owned(_) => ("read", Some(String::new())),
            Need::AnyRule | Need::Group => ("use", None),
            Need::AnyWrite => ("write", None),
            Need::Owner(_) => ("own", None),
            Need::Operate => ("operate", None),
        };
        let rules = format!("rules for it: {}", shortened(auth.grantee.grants.text().as_bytes()));
        let what = match (need, key.as_deref()) {
            (_, Some("")) => format!("{verb} every key of {realm}; {rules}"),
            (_, Some(key)) => format!("{verb} {key:.200} in {realm}; {rules}"),
            (Need::AnyWrite, _) => format!("write in {realm}; {rules}"),
            (Need::Group, _) => format!("use {realm}; {rules}"),
            (Need::Owner(_), _) if has_credentials => {
                "use this client id; begin it with the owner_prefix of WhoAmI".to_owned()
            }
            (Need::Owner(_), _) => "use this client id; take a random UUID of version 4".to_owned(),
            (Need::Operate, _) => format!(
                "call {}, which operates the cluster; use the certificate of a node or of the operator, or credentials \
                 with a rule for operate",
                auth.call
            ),
            _ if has_credentials => {
                "use this cluster, because no rule names it; add one to the access file, or a DtKvAccess on Kubernetes".to_owned()
            }
            _ => "use this cluster, because no rule names it; give --credentials that have one".to_owned(),
        };
        let who = if has_credentials { auth.identity() } else { "a caller without credentials" };
        let is_refused = auth.mode == Mode::Enforce || (need == Need::Operate && !auth.may_operate());
        let outcome = if is_refused { "forbidden" } else { "logged" };
        let detail = auth.nameless_certificate();
        let message = match (&detail, own_cluster_if_foreign_operator(auth)) {
            (Some(cause), _) => format!("{cause}. Without one, it may not {what}"),
            (None, Some(own)) => format!(
                "{who} is the administrator of another cluster; make a certificate for this one with dtkv cert operator \
                 DIR --ca CA --cluster-id {own}, or, if this node is new, make the node's again with the other \
                 --cluster-id. Until then, it may not {what}"
            ),
            (None, None) => match &auth.grantee.missing_groups {
                Some(why) => format!("{who} may not {what}. No rule for a group applies, because {why}"),
                None => format!("{who} may not {what}"),
            },
        };
        let line = Line { key, outcome, detail, ..auth.line(verb) };
        let line = if matches!(need, Need::AnyRule | Need::Operate) { line } else { realm.add_to(line) };
        Denial { line, message, is_refused }
    }
}
