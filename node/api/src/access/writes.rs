//! Audits the writes of a call or frame once their outcome is known.

use super::effects::Effects;
use super::policy::Policy;
use super::{AuthContext, Realm};
use dtkv_contract::history::plain_reason;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::Code;
use dtkv_credentials::access_file::{Mode, Verb};
use dtkv_node_base::failure::Failure;
use dtkv_node_net::audit::{Line, shortened};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A guard that audits an authorized request, with its caller and realm. Holds `None` if there is nothing to record.
pub(crate) struct Writes<E: Effects>(Option<Box<(AuthContext, Realm, E)>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Ok,
    /// The caller waits for the lock.
    Queued,
    DidNotHappen,
    Unknown,
}

impl Outcome {
    #[inline]
    fn of(op: &Op<'_>, code: Option<Code>) -> Outcome {
        match (op.kind, code) {
            (_, Some(Code::Success | Code::SuccessOverwrite | Code::LockBySelf)) => Outcome::Ok,
            (_, None | Some(Code::SessionExpired)) => Outcome::Unknown,
            // The count of a partly forbidden keep-alive has only the nodes that were renewed.
            (Kind::KeepAlive, Some(Code::Forbidden)) => Outcome::Ok,
            // A mkdir with a TTL renews an existing temporary directory.
            (Kind::Mkdir, Some(Code::DirExists)) if op.ttl_ms.is_some() => Outcome::Ok,
            (Kind::TryLock, Some(Code::LockByOther)) if op.value.iter().any(|byte| *byte != 0) => {
                Outcome::Queued
            }
            _ => Outcome::DidNotHappen,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Queued => "queued",
            Outcome::DidNotHappen => "did_not_happen",
            Outcome::Unknown => "unknown",
        }
    }
}

impl<E: Effects> Writes<E> {
    /// Pass `None` to record nothing: for a request that only reads, or that another node audits. Without rules, only
    /// recursive removes and changes of the catalog are recorded.
    pub fn new(auth: Option<&AuthContext>, group: u32, request: impl FnOnce() -> E) -> Writes<E> {
        let Some(auth) = auth else { return Writes(None) };
        let request = request();
        let is_audited = auth.mode != Mode::Off || auth.is_catalog(group) || has_recursive_remove(&request);
        Writes(is_audited.then(|| Box::new((auth.clone(), auth.realm(group), request))))
    }

    /// Records the writes, unless the request has definitely failed.
    pub fn record(mut self, result: Result<&E::Answer, &Failure>) {
        match result {
            Err(failure) if !failure.outcome_unknown => self.0 = None,
            _ => self.write(result.ok()),
        }
    }

    fn write(&mut self, answer: Option<&E::Answer>) {
        let Some((auth, realm, request)) = self.0.take().map(|all| *all) else { return };
        let index = answer.map(E::index).filter(|index| *index != 0);
        let policy = auth.policies.borrow().clone();
        let mut lines = Lines { auth: &auth, policy, realm, index, sums: BTreeMap::new() };
        request.effects(answer, &mut |op: &Op<'_>, code, count| lines.add(op, code, count));
        for ((rule, outcome), count) in &lines.sums {
            let sum =
                Line { rule: Some((*rule).to_owned()), count: *count, call: "", ..lines.line(*outcome) };
            auth.control.entrance.audit.summarize(sum);
        }
    }
}

fn has_recursive_remove(request: &impl Effects) -> bool {
    let mut is_found = false;
    request.effects(None, &mut |op: &Op<'_>, _, _| is_found |= op.is_recursive_remove());
    is_found
}

impl<E: Effects> Drop for Writes<E> {
    /// Records an unknown outcome, so that a caller cannot hide a write by disconnecting.
    fn drop(&mut self) {
        self.write(None);
    }
}

impl AuthContext {
    /// Records that the caller begins to erase values from the history.
    pub(crate) fn record_forget(&self, group: u32, key: &[u8], is_recursive: bool) {
        let op = if is_recursive { "forget_recursive" } else { "forget" };
        let key = Some(shortened(key));
        let reason = self.audited_reason();
        let line = Line { op, key, reason, outcome: "begun", ..self.line("operate") };
        self.control.entrance.audit.write(self.realm(group).add_to(line));
    }

    fn audited_reason(&self) -> Option<String> {
        self.reason.as_deref().map(|reason| shortened(plain_reason(reason).as_bytes()))
    }
}

/// Builds the audit lines of one request.
struct Lines<'p> {
    auth: &'p AuthContext,
    policy: Arc<Policy>,
    realm: Realm,
    index: Option<u64>,
    /// The number of writes, by the text of their rule and their outcome.
    sums: BTreeMap<(&'p str, Outcome), u64>,
}

impl Lines<'_> {
    #[inline]
    fn add(&mut self, op: &Op<'_>, code: Option<Code>, count: u32) {
        let write_single = || {
            let line = || Line { key: Some(shortened(op.key)), ..self.single(op, code) };
            self.auth.control.entrance.audit.single_write(line);
        };
        match op.kind {
            Kind::Get => return,
            Kind::KeepAlive | Kind::DropOwner
                if self.auth.mode != Mode::Off || self.realm == Realm::Catalog =>
            {
                return self.add_owner(op, code, count);
            }
            _ if self.realm == Realm::Catalog => {
                let line = Line { verb: "operate", key: Some(shortened(op.key)), ..self.single(op, code) };
                return self.auth.control.entrance.audit.write(line);
            }
            _ if op.is_recursive_remove() => write_single(),
            _ => {}
        }
        if self.auth.mode == Mode::Off {
            return;
        }
        let grantee = &self.auth.grantee;
        let outcome = Outcome::of(op, code);
        // Without a rule, the write has been logged as a refusal.
        let Some(grant) = grantee.grants.find(Verb::Write, &self.realm, op.key) else { return };
        let is_single = grant.audits_each
            || grantee.grants.may_operate() && self.policy.audited.is_touched(&self.realm, op.key);
        if is_single && !op.is_recursive_remove() {
            write_single();
        }
        if outcome != Outcome::DidNotHappen {
            *self.sums.entry((grant.text.as_str(), outcome)).or_default() += 1;
        }
    }

    /// Audits a keep-alive or the drop of an owner. These name no key, and `count` is the number of tree nodes.
    fn add_owner(&self, op: &Op<'_>, code: Option<Code>, count: u32) {
        let Some((owner, _)) = op.session else { return };
        let audit = &self.auth.control.entrance.audit;
        let line = Line { count: count.into(), ..self.single(op, code) };
        let with_owner = |line| Line { owner: Some(format!("{:032x}", u128::from_be_bytes(owner))), ..line };
        match op.kind {
            Kind::KeepAlive if count == 0 => {}
            Kind::KeepAlive => audit.summarize(Line { call: "", detail: None, reason: None, ..line }),
            // Dropping another identity's owner is an administrative act, which a flood of single writes must not crowd
            // out.
            _ if !self.auth.is_own(&owner) && self.auth.grantee.grants.may_operate() => {
                audit.write(with_owner(line))
            }
            _ => audit.single_write(|| with_owner(line)),
        }
    }

    fn single(&self, op: &Op<'_>, code: Option<Code>) -> Line {
        let detail = code.map(|code| code.as_str_name().to_owned());
        Line { op: name(op), detail, reason: self.auth.audited_reason(), ..self.line(Outcome::of(op, code)) }
    }

    fn line(&self, outcome: Outcome) -> Line {
        let indexes = self.index.map(|index| [index; 2]);
        self.realm.add_to(Line { indexes, outcome: outcome.name(), ..self.auth.line("write") })
    }
}

fn name(op: &Op<'_>) -> &'static str {
    match op.kind {
        Kind::Put => "put",
        Kind::Remove if op.recursive => "remove_recursive",
        Kind::Remove => "remove",
        Kind::Mkdir => "mkdir",
        Kind::CompareAndSet if op.has_new_value => "compare_and_set",
        Kind::CompareAndSet => "compare_and_remove",
        Kind::UpdateTtl => "update_ttl",
        Kind::TryLock => "lock",
        Kind::Unlock => "unlock",
        Kind::UpdateLease => "renew_lock",
        Kind::KeepAlive => "keep_alive",
        Kind::DropOwner => "drop_owner",
        Kind::Get | Kind::Batch | Kind::Txn | Kind::Expire | Kind::Scope => "",
    }
}
