//! One version of the access file, arranged for lookups.

use super::discovery::Discovery;
use super::grants::{Grant, Grants};
use super::jwt::{self, Issuer, Subject};
use super::people::User;
use bytes::Bytes;
use dtkv_credentials::access_file::{
    ALL_KEYSPACES, ANYONE, AccessFile, Hashes, Mode, Rule, Verb, certificate_fingerprint, wildcard_of,
};
use dtkv_credentials::{Problem, oidc, owner, sha256, token};
use dtkv_node_base::peer_v1::Person;
use parking_lot::Mutex;
use prost::Message;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

/// The cache of verified tokens is cleared when it has this many entries.
const VERIFIED_MAX: usize = 10_000;
/// The cache is also limited in bytes, because a user may be in hundreds of groups.
const VERIFIED_PERSON_BYTES_MAX: usize = 4 << 20;

/// An identity and what it may do.
#[derive(Debug)]
pub(super) struct Grantee {
    pub identity: String,
    /// The prefix of the identity's client ids. `None` for a caller without credentials.
    pub owner_prefix: Option<[u8; 8]>,
    pub grants: Grants,
    /// Whether the identity is a node or the operator.
    pub is_insider: bool,
    /// The encoded [`Person`] of a user; empty for others.
    pub person: Bytes,
    /// Why a user's token has no groups. Only the node that has verified the token knows it.
    pub missing_groups: Option<String>,
}

/// An authenticated caller, in the form in which one node forwards it to another. The default is the anonymous caller.
#[derive(Clone, Debug, Default)]
pub(crate) struct Principal {
    pub identity: String,
    /// The encoded [`Person`] of a user; empty for others.
    pub person: Bytes,
}

/// Of a verified token: its identity, when it expires in seconds since the Unix epoch, and its [`token::fingerprint`].
pub(super) type Login = (Arc<Grantee>, Option<u64>, Option<Arc<str>>);

pub(super) struct Policy {
    pub mode: Mode,
    /// Hash of the file; empty if there is none.
    pub hash: String,
    /// The identities, the groups of users and the wildcards for ServiceAccounts that rules name.
    grantees: HashMap<String, Arc<Grantee>>,
    anyone: Arc<Grantee>,
    /// The rules that audit each write.
    pub audited: Grants,
    /// The fingerprints of the revoked certificates.
    pub revoked: HashSet<String>,
    tokens: BTreeMap<String, Hashes>,
    issuers: Vec<Issuer>,
    doubtful_rules: Vec<String>,
    verified: Mutex<TokenCache>,
}

#[derive(Default)]
struct TokenCache {
    /// Verified tokens, by their SHA-256.
    logins: HashMap<[u8; 32], Login>,
    person_bytes: usize,
    /// Counts changes of keys, so that a verification that overlaps one is not cached.
    generation: u64,
}

impl TokenCache {
    fn insert(&mut self, key: [u8; 32], login: Login) {
        if self.logins.len() >= VERIFIED_MAX || self.person_bytes >= VERIFIED_PERSON_BYTES_MAX {
            self.clear();
        }
        self.person_bytes += login.0.person.len();
        self.logins.insert(key, login);
    }

    fn clear(&mut self) {
        self.logins.clear();
        self.person_bytes = 0;
    }
}

impl Grantee {
    pub fn new(identity: &str, grants: Grants) -> Grantee {
        let owner_prefix = (identity != ANYONE).then(|| owner::prefix(identity));
        Grantee {
            identity: identity.to_owned(),
            owner_prefix,
            grants,
            is_insider: false,
            person: Bytes::new(),
            missing_groups: None,
        }
    }
}

impl Policy {
    pub fn without_rules(mode: Mode) -> Policy {
        let (hash, grantees, tokens, issuers, verified) = Default::default();
        Policy {
            mode,
            hash,
            grantees,
            audited: Grants::default(),
            revoked: HashSet::new(),
            anyone: Arc::new(Grantee::new(ANYONE, Grants::default())),
            tokens,
            issuers,
            doubtful_rules: Vec::new(),
            verified,
        }
    }

    pub fn new(file: AccessFile, hash: String, before: &Policy) -> Result<Policy, Problem> {
        let of_oidc = file.oidc.iter().map(|provider| Issuer::of_oidc(provider, &before.issuers));
        let issuers = file.issuer.iter().map(Issuer::new).chain(of_oidc).collect::<Result<_, _>>()?;
        let revoked = file.revoked.certificates.iter().map(|text| certificate_fingerprint(text));
        let revoked = revoked.collect::<Result<HashSet<String>, Problem>>()?;
        let mut named: HashMap<String, Vec<Arc<Grant>>> = HashMap::new();
        let mut audited = Vec::new();
        for rule in file.allow.iter().filter(|_| file.mode != Mode::Off) {
            let grant = Arc::new(Grant::new(rule));
            audited.extend(grant.audits_each.then(|| grant.clone()));
            rule.who
                .iter()
                .for_each(|who| named.entry(normalized(&file, who)).or_default().push(grant.clone()));
        }
        let public = Grants::new(named.remove(ANYONE).unwrap_or_default());
        let named: HashMap<String, Grants> =
            named.into_iter().map(|(who, own)| (who, Grants::new(own))).collect();
        let grantee = |(who, own): (&String, &Grants)| {
            let of_namespace = wildcard_of(who).and_then(|wildcard| named.get(&wildcard));
            let grants = Grants::union([own].into_iter().chain(of_namespace).chain([&public]));
            (who.clone(), Arc::new(Grantee::new(who, grants)))
        };
        let grantees = named.iter().map(grantee).collect();
        let anyone = Arc::new(Grantee::new(ANYONE, public));
        Ok(Policy {
            mode: file.mode,
            hash,
            grantees,
            anyone,
            audited: Grants::new(audited),
            revoked,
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

    pub fn grantee(&self, identity: &str) -> Arc<Grantee> {
        match self.grantees.get(identity) {
            Some(grantee) => grantee.clone(),
            None if identity == ANYONE => self.anyone.clone(),
            None => {
                let of_namespace = wildcard_of(identity).and_then(|wildcard| self.grantees.get(&wildcard));
                Arc::new(Grantee::new(identity, of_namespace.unwrap_or(&self.anyone).grants.clone()))
            }
        }
    }

    /// A user has the rules for its identity and for each of its groups.
    pub fn user(&self, identity: &str, person: Person, missing_groups: Option<String>) -> Arc<Grantee> {
        let own = self.grantee(identity);
        let provider = oidc::provider_of(identity).unwrap_or_default();
        let of_groups =
            person.groups.iter().filter_map(|name| self.grantees.get(&oidc::group(provider, name)));
        let grantees = std::iter::once(&own).chain(of_groups);
        let grants = Grants::union(grantees.map(|grantee| &grantee.grants));
        Arc::new(Grantee {
            owner_prefix: Some(person.owner_prefix.to_be_bytes()),
            person: person.encode_to_vec().into(),
            missing_groups,
            ..Grantee::new(identity, grants)
        })
    }

    /// Grants everything to a node or the operator. Anyone with a node's private key can read its data, so rules for
    /// nodes would protect nothing.
    pub fn insider(&self, identity: &str) -> Arc<Grantee> {
        let verbs = vec![Verb::Operate, Verb::Read, Verb::Write];
        let of_groups = Rule { verbs, prefix: Some(String::new()), ..Rule::default() };
        let keyspaces = Some(vec![ALL_KEYSPACES.to_owned()]);
        let of_keyspaces = Rule { verbs: vec![Verb::Read, Verb::Write], keyspaces, ..of_groups.clone() };
        let everything = [of_groups, of_keyspaces].map(|rule| Arc::new(Grant::new(&rule)));
        let grants = Grants::union([&Grants::new(Vec::from(everything)), &self.grantee(identity).grants]);
        Arc::new(Grantee { is_insider: true, ..Grantee::new(identity, grants) })
    }

    /// Checks everything about a token except its expiry.
    pub fn log_in(&self, text: &str, now_seconds: u64) -> Result<Login, String> {
        let key = sha256(text.as_bytes());
        let generation = {
            let verified = self.verified.lock();
            if let Some(login) = verified.logins.get(&key) {
                return Ok(login.clone());
            }
            verified.generation
        };
        let (grantee, not_after) = match token::static_name(text) {
            Some(name) => (self.static_grantee(name, text)?, None),
            None => {
                let (subject, not_after) = jwt::verify(&self.issuers, text, now_seconds)?;
                (self.grantee_of(subject), Some(not_after))
            }
        };
        let login: Login = (grantee, not_after, token::fingerprint(text).map(Arc::from));
        let mut verified = self.verified.lock();
        if verified.generation == generation {
            verified.insert(key, login.clone());
        }
        Ok(login)
    }

    pub fn clear_token_cache(&self) {
        let mut verified = self.verified.lock();
        verified.clear();
        verified.generation += 1;
    }

    /// The caches of keys that are in use.
    pub fn discoveries(&self) -> impl Iterator<Item = &Arc<Discovery>> {
        self.issuers.iter().filter_map(Issuer::discovery).filter(|_| self.mode != Mode::Off)
    }

    /// The cache whose refresh may bring the key of this token.
    pub fn stale_discovery(&self, text: &str) -> Option<Arc<Discovery>> {
        self.discoveries().next()?;
        let key = sha256(text.as_bytes());
        if self.verified.lock().logins.contains_key(&key) {
            return None;
        }
        jwt::stale_discovery(&self.issuers, text).cloned()
    }

    fn grantee_of(&self, subject: Subject) -> Arc<Grantee> {
        match subject {
            Subject::ServiceAccount(identity) => self.grantee(&identity),
            Subject::User(User { identity, groups, missing_groups, owner_prefix }) => {
                let person = Person { groups, owner_prefix: u64::from_be_bytes(owner_prefix) };
                self.user(&identity, person, missing_groups)
            }
        }
    }

    fn static_grantee(&self, name: &str, text: &str) -> Result<Arc<Grantee>, String> {
        // Only hashes are compared, so timing reveals nothing about a token.
        let hash = token::hash(text);
        let known = self.tokens.get(name).map_or(&[][..], Hashes::all);
        if known.iter().any(|known| known.eq_ignore_ascii_case(&hash)) {
            Ok(self.grantee(&format!("token:{name}")))
        } else {
            Err("its hash is not in the access file under its name; use the current token".to_owned())
        }
    }
}

/// Normalizes an item of a rule's `who` to the spelling of the identities that tokens produce.
fn normalized(file: &AccessFile, who: &str) -> String {
    let user = who.strip_prefix("user:").and_then(|rest| rest.split_once('/'));
    let known =
        user.and_then(|(provider, name)| Some(file.oidc.iter().find(|it| it.name == provider)?.user(name)));
    known.unwrap_or_else(|| who.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_covers_the_accounts_of_its_namespace_except_those_that_operate() {
        let text = "mode = 'enforce'
            allow = [
                { who = ['sa:shop/*'], prefix = 'all', verbs = ['read'] },
                { who = ['sa:shop/cart'], prefix = 'own', verbs = ['read'] },
                { who = ['sa:shop/orders-dtkv-operate'], verbs = ['operate'] },
            ]";
        let file = AccessFile::parse(text).unwrap();
        let policy = Policy::new(file, String::new(), &Policy::without_rules(Mode::Off)).unwrap();
        for (identity, expected) in [
            ("sa:shop/default", "read all"),
            ("sa:shop/cart", "read own; read all"),
            ("sa:shop/orders-dtkv-operate", "operate"),
            ("sa:shop/users-dtkv-operate", "none"),
            ("sa:shop2/default", "none"),
            ("token:shop", "none"),
            (ANYONE, "none"),
        ] {
            let grantee = policy.grantee(identity);
            assert_eq!(grantee.identity, identity);
            assert_eq!(grantee.grants.text(), expected, "{identity}");
        }
    }
}
