//! One version of the access file, arranged for lookups.

use super::grants::{Grant, Grants};
use super::jwt::{self, Issuer};
use dtkv_credentials::access_file::{ALL_KEYSPACES, ANYONE, AccessFile, Hashes, Mode, Rule, Verb};
use dtkv_credentials::{Problem, owner, sha256, token};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

const VERIFIED_MAX: usize = 10_000;

/// An identity and what it may do.
#[derive(Debug)]
pub(super) struct Holder {
    pub identity: String,
    /// None without credentials.
    pub owner_prefix: Option<[u8; 8]>,
    pub grants: Grants,
    /// A node or the operator.
    pub is_insider: bool,
}

/// The holder of a token, and when the token expires, in seconds since the Unix epoch.
pub(super) type Login = (Arc<Holder>, Option<u64>);

pub(super) struct Policy {
    pub mode: Mode,
    /// Hash of the file; empty if there is none.
    pub hash: String,
    /// The identities that rules name.
    holders: HashMap<String, Arc<Holder>>,
    anyone: Arc<Holder>,
    /// The rules that audit each write.
    pub audited: Vec<Arc<Grant>>,
    tokens: BTreeMap<String, Hashes>,
    issuers: Vec<Issuer>,
    doubtful_rules: Vec<String>,
    /// By the hash of the token.
    verified: Mutex<HashMap<[u8; 32], Login>>,
}

impl Holder {
    pub fn new(identity: &str, grants: Vec<Arc<Grant>>) -> Holder {
        let owner_prefix = (identity != ANYONE).then(|| owner::prefix(identity));
        Holder { identity: identity.to_owned(), owner_prefix, grants: Grants::new(grants), is_insider: false }
    }
}

impl Policy {
    pub fn without_rules(mode: Mode) -> Policy {
        let (hash, holders, tokens, issuers, verified) = Default::default();
        Policy {
            mode,
            hash,
            holders,
            audited: Vec::new(),
            anyone: Arc::new(Holder::new(ANYONE, Vec::new())),
            tokens,
            issuers,
            doubtful_rules: Vec::new(),
            verified,
        }
    }

    pub fn new(file: AccessFile, hash: String) -> Result<Policy, Problem> {
        let issuers = file.issuer.iter().map(Issuer::new).collect::<Result<_, _>>()?;
        let mut named: HashMap<&str, Vec<Arc<Grant>>> = HashMap::new();
        let mut audited = Vec::new();
        for rule in file.allow.iter().filter(|_| file.mode != Mode::Off) {
            let grant = Arc::new(Grant::new(rule));
            audited.extend(grant.audits_each.then(|| grant.clone()));
            rule.who.iter().for_each(|who| named.entry(who).or_default().push(grant.clone()));
        }
        let public = named.remove(ANYONE).unwrap_or_default();
        let holder = |(who, own): (&str, Vec<_>)| {
            (who.to_owned(), Arc::new(Holder::new(who, [own, public.clone()].concat())))
        };
        let holders = named.into_iter().map(holder).collect();
        let anyone = Arc::new(Holder::new(ANYONE, public));
        Ok(Policy {
            mode: file.mode,
            hash,
            holders,
            anyone,
            audited,
            doubtful_rules: file.warnings(),
            tokens: file.tokens,
            issuers,
            verified: Mutex::default(),
        })
    }

    pub fn unusable_issuers(&self) -> impl Iterator<Item = String> {
        self.issuers.iter().filter_map(Issuer::warning)
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.unusable_issuers().chain(self.doubtful_rules.iter().cloned())
    }

    pub fn holder(&self, identity: &str) -> Arc<Holder> {
        match self.holders.get(identity) {
            Some(holder) => holder.clone(),
            None if identity == ANYONE => self.anyone.clone(),
            None => Arc::new(Holder::new(identity, self.anyone.grants.all().to_vec())),
        }
    }

    /// Anyone with a node's private key can read its data, so rules for nodes would protect nothing.
    pub fn insider(&self, identity: &str) -> Arc<Holder> {
        let verbs = vec![Verb::Operate, Verb::Read, Verb::Write];
        let of_groups = Rule { verbs, prefix: Some(String::new()), ..Rule::default() };
        let keyspaces = Some(vec![ALL_KEYSPACES.to_owned()]);
        let of_keyspaces = Rule { verbs: vec![Verb::Read, Verb::Write], keyspaces, ..of_groups.clone() };
        let everything = [of_groups, of_keyspaces].map(|rule| Arc::new(Grant::new(&rule)));
        let grants = [&everything, self.holder(identity).grants.all()].concat();
        Arc::new(Holder { is_insider: true, ..Holder::new(identity, grants) })
    }

    /// Checks everything about a token except its expiry.
    pub fn log_in(&self, text: &str, now_seconds: u64) -> Result<Login, String> {
        let key = sha256(text.as_bytes());
        if let Some(login) = self.verified.lock().get(&key) {
            return Ok(login.clone());
        }
        let login = match token::static_name(text) {
            Some(name) => (self.static_holder(name, text)?, None),
            None => {
                let (identity, not_after) = jwt::verify(&self.issuers, text, now_seconds)?;
                (self.holder(&identity), Some(not_after))
            }
        };
        let mut verified = self.verified.lock();
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        verified.insert(key, login.clone());
        Ok(login)
    }

    fn static_holder(&self, name: &str, text: &str) -> Result<Arc<Holder>, String> {
        // Only hashes are compared, so timing reveals nothing about a token.
        let (hash, known) = (token::hash(text), self.tokens.get(name).map_or(&[][..], Hashes::all));
        match known.iter().any(|known| known.eq_ignore_ascii_case(&hash)) {
            true => Ok(self.holder(&format!("token:{name}"))),
            false => {
                Err("its hash is not in the access file under its name; use the current token".to_owned())
            }
        }
    }
}
