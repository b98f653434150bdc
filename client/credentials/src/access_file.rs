//! The access file, which says who may do what. Nodes read it, and the operator writes it.

use crate::names::is_label;
use crate::oidc::{self, Provider};
use crate::{Problem, is_256_bits, token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// In `who`: every caller, with or without credentials. Also the identity of a caller without any.
pub const ANYONE: &str = "anyone";

/// In `keyspaces`: every keyspace, as a backup needs it.
pub const ALL_KEYSPACES: &str = "*";

/// In `who`, as the name in `sa:NAMESPACE/NAME`: every ServiceAccount of the namespace. Nodes up to 0.26.0 refuse a file
/// that has it.
pub const ALL_ACCOUNTS: &str = "*";

/// The suffix of the ServiceAccounts with which `kubectl dtkv` operates clusters. The right to request their tokens must
/// not give access to keys, so [`ALL_ACCOUNTS`] does not cover them.
const OPERATING_ACCOUNT_SUFFIX: &str = "-dtkv-operate";

/// The whole file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct AccessFile {
    /// Required, so that an empty file does not switch the rules off.
    pub mode: Mode,
    /// The rules. They only grant rights; there are no deny rules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<Rule>,
    /// Static tokens by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tokens: BTreeMap<String, Hashes>,
    /// The issuers whose ServiceAccount tokens are accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub issuer: Vec<Issuer>,
    /// The OpenID Connect providers whose user tokens are accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub oidc: Vec<Provider>,
    /// Left out while it is empty, because nodes up to 0.26.0 refuse a file that has it.
    #[serde(default, skip_serializing_if = "Revoked::is_empty")]
    pub revoked: Revoked,
}

/// `[revoked]`: the credentials that nodes refuse in every mode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Revoked {
    /// The fingerprints of client certificates, in any spelling that [`certificate_fingerprint`] accepts.
    #[serde(default)]
    pub certificates: Vec<String>,
}

/// What happens to a call that no rule allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// The call is handled as if there were no access file. Rules and tokens are ignored.
    #[default]
    Off,
    /// The call is handled as if there were no access file, but is logged and counted.
    Log,
    /// The call is refused.
    Enforce,
}

/// What a rule allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    /// Get, list and watch.
    Read,
    /// Put, remove, mkdir, TTLs and locks.
    Write,
    /// Change nodes and groups.
    Operate,
}

/// How the writes that a rule allows are audited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Audit {
    /// One line a minute.
    #[default]
    Summary,
    /// One line for each write.
    Each,
}

/// One `[[allow]]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// `sa:NAMESPACE/NAME`, `cert:DNS_NAME`, `token:NAME`, `user:PROVIDER/NAME`, `group:PROVIDER/NAME` or [`ANYONE`].
    /// The name of a ServiceAccount may be [`ALL_ACCOUNTS`].
    pub who: Vec<String>,
    /// The numbered groups that the rule covers. `None` means all of them, unless the rule is for keyspaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<u32>>,
    /// Names, or [`ALL_KEYSPACES`]. `None`: the rule covers no keyspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keyspaces: Option<Vec<String>>,
    /// This key and all below it; empty for the whole group. Required for `read` and `write`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The actions that the rule allows.
    pub verbs: Vec<Verb>,
    /// How writes are audited.
    #[serde(default)]
    pub audit: Audit,
}

/// The hashes of a static token: two while it is being replaced.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(untagged, expecting = "expected \"sha256:...\" or a list of them")]
pub enum Hashes {
    /// One token.
    One(String),
    /// Each of them is accepted.
    Several(Vec<String>),
}

/// One `[[issuer]]`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Issuer {
    /// The claim `iss`. It is never contacted.
    pub url: String,
    /// What the claim `aud` must contain.
    pub audience: String,
    /// The issuer's public keys, as a JSON Web Key Set.
    pub keys: String,
}

impl AccessFile {
    /// Reads and checks a file.
    ///
    /// # Errors
    /// The first thing that is wrong, and where.
    pub fn parse(text: &str) -> Result<AccessFile, Problem> {
        // Somebody may have pasted a token anywhere.
        AccessFile::checked(text).map_err(|problem| match problem.0.split_once(token::STATIC) {
            Some((before, _)) => {
                Problem(format!("{before}... is a token; the file takes only its name and hash"))
            }
            None => problem,
        })
    }

    fn checked(text: &str) -> Result<AccessFile, Problem> {
        let file: AccessFile = toml::from_str(text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            Problem(format!("line {}: {}", before.filter(|byte| *byte == b'\n').count() + 1, error.message()))
        })?;
        for (number, rule) in (1..).zip(&file.allow) {
            rule.check().map_err(|problem| Problem(format!("[[allow]] number {number}: {problem}")))?;
        }
        for (at, provider) in file.oidc.iter().enumerate() {
            let located = |problem: &str| Problem(format!("[[oidc]] number {}: {problem}", at + 1));
            provider.check().map_err(|problem| located(&problem.0))?;
            if file.oidc[..at].iter().any(|other| other.name == provider.name || other.url == provider.url) {
                return Err(located("an earlier one has the same name or url; list each provider once"));
            }
        }
        for (name, hashes) in &file.tokens {
            token::check_name(name)?;
            if !hashes.all().iter().all(|hash| hash.strip_prefix("sha256:").is_some_and(is_256_bits)) {
                return Err(Problem(format!(
                    "tokens.{name} must be the hash that `dtkv token` prints, not the token"
                )));
            }
        }
        for (number, text) in (1..).zip(&file.revoked.certificates) {
            let located =
                |problem: Problem| Problem(format!("[revoked] certificate number {number}: {problem}"));
            certificate_fingerprint(text).map_err(located)?;
        }
        Ok(file)
    }

    /// Warnings about rules that are valid, but probably do not do what their author meant.
    pub fn warnings(&self) -> Vec<String> {
        let mut all = Vec::new();
        for (number, rule) in (1..).zip(&self.allow) {
            let mut warn = |text: &str| all.push(format!("[[allow]] number {number}: {text}"));
            if rule.prefix.as_ref().is_some_and(|prefix| prefix.contains('*')) {
                warn("* in a prefix is not a wildcard; name a key, which covers all keys below it");
            }
            let tokens = rule.who.iter().filter_map(|who| who.strip_prefix("token:"));
            for name in
                tokens.filter(|name| self.tokens.get(*name).is_none_or(|hashes| hashes.all().is_empty()))
            {
                warn(&format!("token:{name} is not in [tokens]; add the line that `dtkv token` prints"));
            }
            if self.issuer.is_empty() && rule.who.iter().any(|who| who.starts_with("sa:")) {
                warn("no ServiceAccount can log in; add an [[issuer]]");
            }
            let mut providers = rule.who.iter().filter_map(|who| oidc::provider_of(who));
            if let Some(name) = providers.find(|name| self.oidc.iter().all(|known| known.name != *name)) {
                warn(&format!("no [[oidc]] has the name {name}; add one, or correct who"));
            }
        }
        all
    }

    /// The text of the file.
    pub fn render(&self) -> String {
        toml::to_string(self).expect("TOML has all of these types")
    }
}

impl Rule {
    /// Checks the rule.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn check(&self) -> Result<(), Problem> {
        let problem = |text: &str| Err(Problem(text.to_owned()));
        if self.who.is_empty() || !self.who.iter().all(|who| is_identity(who)) {
            return problem(
                "who must list sa:NAMESPACE/NAME, sa:NAMESPACE/*, cert:DNS_NAME, token:NAME or anyone, in lower \
                 case, or user:PROVIDER/NAME or group:PROVIDER/NAME with the name of an [[oidc]]",
            );
        }
        if self.verbs.is_empty() {
            return problem("verbs must list read, write or operate");
        }
        if self.groups.as_ref().is_some_and(Vec::is_empty) {
            return problem("groups is empty; leave it out for all groups");
        }
        if let Some(keyspaces) = &self.keyspaces {
            if self.groups.is_some() || self.verbs.contains(&Verb::Operate) {
                return problem(
                    "a rule for keyspaces has neither groups nor operate; write another rule for those",
                );
            }
            if keyspaces.is_empty() {
                return problem("keyspaces is empty; list names, or \"*\" for all");
            }
            let mut names = keyspaces.iter().filter(|name| *name != ALL_KEYSPACES);
            names.try_for_each(|name| dtkv_contract::keyspace::check_name(name)).map_err(Problem)?;
        }
        let prefix = self.prefix.as_deref().unwrap_or_default();
        if self.verbs.contains(&Verb::Operate) && (self.groups.is_some() || !prefix.is_empty()) {
            return problem("operate is for the whole cluster; give it a rule without groups and prefix");
        }
        if self.prefix.is_none() && self.verbs.iter().any(|verb| *verb != Verb::Operate) {
            return problem("read and write need a prefix; \"\" means every key");
        }
        let is_segment =
            |segment: &str| !matches!(segment, "" | "*") && segment.bytes().all(|byte| byte > b' ');
        if !prefix.is_empty() && !prefix.split('.').all(is_segment) {
            return problem("prefix must be a key like \"shop.orders\", without a dot or * at its end");
        }
        Ok(())
    }
}

impl Revoked {
    /// Whether nothing is revoked.
    pub fn is_empty(&self) -> bool {
        self.certificates.is_empty()
    }
}

/// The fingerprint of a certificate as nodes report it. `text` may also be in upper case and have colons, as from
/// `openssl`.
///
/// # Errors
/// If it is not a SHA-256.
pub fn certificate_fingerprint(text: &str) -> Result<String, Problem> {
    let digits = text.replace(':', "").to_ascii_lowercase();
    if is_256_bits(&digits) {
        return Ok(digits);
    }
    let problem = "a certificate's fingerprint has 64 hex digits; take them from `dtkv whoami`, the audit log or \
                   `openssl x509 -noout -fingerprint -sha256`. To revoke a token, remove its hash from [tokens]";
    Err(Problem(problem.to_owned()))
}

/// The item of `who` that covers this identity without naming it, if it is that of a ServiceAccount.
pub fn wildcard_of(identity: &str) -> Option<String> {
    let (namespace, name) = identity.strip_prefix("sa:")?.split_once('/')?;
    (!name.ends_with(OPERATING_ACCOUNT_SUFFIX)).then(|| format!("sa:{namespace}/{ALL_ACCOUNTS}"))
}

fn is_identity(who: &str) -> bool {
    let is_name = |name: &str| {
        let is_allowed =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-._".contains(&byte);
        !name.is_empty() && name.bytes().all(is_allowed)
    };
    let of_provider = |rest: &str, is_valid: fn(&str) -> bool| {
        rest.split_once('/').is_some_and(|(provider, name)| is_label(provider) && is_valid(name))
    };
    match who.split_once(':') {
        Some(("user", rest)) => of_provider(rest, oidc::is_user_name),
        Some(("group", rest)) => of_provider(rest, oidc::is_group_name),
        Some(("sa", account)) => account
            .split_once('/')
            .is_some_and(|(space, name)| is_name(space) && (name == ALL_ACCOUNTS || is_name(name))),
        Some(("cert", name)) => is_name(name),
        Some(("token", name)) => token::check_name(name).is_ok(),
        _ => who == ANYONE,
    }
}

impl Hashes {
    /// All hashes.
    pub fn all(&self) -> &[String] {
        match self {
            Hashes::One(hash) => std::slice::from_ref(hash),
            Hashes::Several(hashes) => hashes,
        }
    }
}

impl Mode {
    /// The name of the mode in the file.
    pub fn name(self) -> &'static str {
        match self {
            Mode::Off => "off",
            Mode::Log => "log",
            Mode::Enforce => "enforce",
        }
    }
}

impl Verb {
    /// The name of the verb in the file.
    pub fn name(self) -> &'static str {
        match self {
            Verb::Read => "read",
            Verb::Write => "write",
            Verb::Operate => "operate",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rendered_file_reads_the_same_whatever_is_in_its_texts() {
        let prefix = Some("a\"]]'#ü".to_owned());
        let file = AccessFile {
            mode: Mode::Log,
            allow: vec![Rule {
                who: vec!["sa:a/b".into()],
                prefix,
                verbs: vec![Verb::Read],
                ..Rule::default()
            }],
            tokens: [("a.b".to_owned(), Hashes::Several(vec![token::hash("1"), token::hash("2")]))].into(),
            issuer: vec![Issuer { url: "u".into(), audience: "a".into(), keys: "{\"keys\":\n[]}".into() }],
            oidc: Vec::new(),
            revoked: Revoked { certificates: vec!["ab".repeat(32)] },
        };
        assert_eq!(AccessFile::parse(&file.render()), Ok(file));
    }

    #[test]
    fn mistakes_are_named_and_never_widen_a_rule() {
        assert!(AccessFile::parse("").unwrap_err().0.contains("mode"));
        for (rule, expected) in [
            ("who = ['anyone'], verbs = ['read']", "need a prefix"),
            (
                "who = ['anyone'], verbs = ['read'], prefix = 'a', group = [1]",
                "line 2: unknown field `group`",
            ),
            ("who = ['anyone'], verbs = ['read'], prefix = 'a', groups = []", "groups is empty"),
            ("who = ['anyone'], verbs = ['read'], prefix = 'a.*'", "without a dot or *"),
            ("who = ['anyone'], verbs = ['operate'], groups = [1]", "whole cluster"),
            ("who = ['anyone'], verbs = ['Read'], prefix = ''", "expected one of `read`"),
            ("who = ['shop/cart'], verbs = ['operate']", "number 1: who must"),
            ("who = ['sa:*/cart'], verbs = ['operate']", "number 1: who must"),
            ("who = ['sa:shop/cart*'], verbs = ['operate']", "number 1: who must"),
        ] {
            let problem = AccessFile::parse(&format!("mode = 'log'\nallow = [{{ {rule} }}]")).unwrap_err();
            assert!(problem.0.contains(expected), "{rule}: {problem}");
        }
    }

    #[test]
    fn only_the_sha256_of_a_certificate_can_be_revoked() {
        assert_eq!(certificate_fingerprint(&["AB"; 32].join(":")), Ok("ab".repeat(32)));
        for text in [["AB"; 20].join(":"), token::hash("a"), "ab".repeat(8), "cert:ci".to_owned()] {
            let file = format!("mode = 'log'\n[revoked]\ncertificates = ['{}', '{text}']", "ab".repeat(32));
            let problem = AccessFile::parse(&file).unwrap_err();
            assert!(problem.0.contains("[revoked] certificate number 2: "), "{text}: {problem}");
        }
    }

    #[test]
    fn a_file_without_revocations_has_no_section_that_earlier_nodes_refuse() {
        assert!(!AccessFile::default().render().contains("revoked"));
    }

    #[test]
    fn a_token_in_place_of_its_hash_is_not_quoted() {
        for line in ["a = 'dtkv_a_secret'", "a = dtkv_a_secret", "dtkv_a_secret = ''"] {
            let problem = AccessFile::parse(&format!("mode = 'log'\n[tokens]\n{line}")).unwrap_err();
            assert!(!problem.0.contains("secret"), "{problem}");
        }
    }

    #[test]
    fn rules_that_cannot_match_get_a_warning() {
        let warnings = |who: &str, prefix: &str| {
            let rule = format!("who = ['{who}'], verbs = ['read'], prefix = '{prefix}'");
            let text = format!("mode = 'log'\nallow = [{{ {rule} }}]\ntokens.a = '{}'", token::hash("a"));
            AccessFile::parse(&text).unwrap().warnings().concat()
        };
        assert_eq!(warnings("token:a", "order"), "");
        assert!(warnings("token:a", "order*").contains("number 1: * in a prefix"));
        assert!(warnings("token:b", "order").contains("token:b is not in [tokens]"));
        assert!(warnings("sa:a/b", "order").contains("add an [[issuer]]"));
    }
}
