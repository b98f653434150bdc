//! OpenID Connect providers in the access file, and the names of their users and groups.
//!
//! Each name begins with its kind and the name of its provider, which has no slash. So no claim can produce an
//! identity of another kind or of another provider.

use crate::Problem;
use crate::names::is_label;
use rustls::RootCertStore;
use serde::{Deserialize, Serialize};

/// Maximum length of the name of a user or group, as OpenID Connect sets it for `sub`.
pub const NAME_BYTES_MAX: usize = 255;
/// The only claim that a provider may have left unverified.
pub const EMAIL: &str = "email";

/// One `[[oidc]]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Provider {
    /// Rules name its people as `user:NAME/USER` and `group:NAME/GROUP`.
    pub name: String,
    /// The claim `iss`, and the base of the discovery document.
    pub url: String,
    /// The claim `aud` must contain one of these client ids.
    pub audiences: Vec<String>,
    /// The claim that names the user; `email` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_claim: Option<String>,
    /// The claim that lists the user's groups; `groups` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    /// Whether an e-mail address counts without `email_verified`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trust_unverified_email: bool,
    /// The CAs of the provider's server, in PEM; the public CAs by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// A JSON Web Key Set. With it, the provider is never contacted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<String>,
}

impl Provider {
    /// The claim that names the user.
    pub fn user_claim(&self) -> &str {
        self.user_claim.as_deref().unwrap_or(EMAIL)
    }

    /// The claim that lists the user's groups.
    pub fn groups_claim(&self) -> &str {
        self.groups_claim.as_deref().unwrap_or("groups")
    }

    /// The identity of a user. E-mail addresses are the same in any letter case.
    pub fn user(&self, name: &str) -> String {
        let mut identity = user(&self.name, name);
        if self.user_claim() == EMAIL {
            identity.make_ascii_lowercase();
        }
        identity
    }

    /// The CAs in `ca`; `None` without that field.
    ///
    /// # Errors
    /// If it has no usable certificate.
    pub fn roots(&self) -> Result<Option<RootCertStore>, Problem> {
        let Some(pem) = &self.ca else { return Ok(None) };
        let mut roots = RootCertStore::empty();
        for certificate in crate::credentials::certificates("ca", pem)? {
            let malformed = |_| Problem("a certificate in ca is malformed; replace it".to_owned());
            roots.add(certificate).map_err(malformed)?;
        }
        Ok(Some(roots))
    }

    /// Checks the section.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn check(&self) -> Result<(), Problem> {
        let problem = |text: &str| Err(Problem(text.to_owned()));
        if !is_label(&self.name) {
            return problem("name must be at most 63 lowercase letters, digits and hyphens, like \"corp\"");
        }
        if !is_issuer_url(&self.url) {
            return problem(
                "url must be the claim iss: https://HOST/PATH, without a user, query or fragment",
            );
        }
        if self.url.contains("/.well-known/") {
            return problem("url must be the claim iss; remove /.well-known/ and what follows it");
        }
        if self.audiences.is_empty() || self.audiences.iter().any(String::is_empty) {
            return problem("audiences must list the client ids whose tokens are accepted");
        }
        if self.user_claim().is_empty() || self.groups_claim().is_empty() {
            return problem("the name of a claim is empty; leave it out for the default");
        }
        if self.ca.is_some() && self.keys.is_some() {
            return problem("a provider with keys is never contacted; remove ca or keys");
        }
        self.roots().map(drop)
    }
}

fn is_issuer_url(url: &str) -> bool {
    let has_host = url.parse::<http::Uri>().is_ok_and(|url| url.host().is_some_and(|host| !host.is_empty()));
    let authority = url.strip_prefix("https://").and_then(|rest| rest.split('/').next());
    has_host && authority.is_some_and(|it| !it.contains('@')) && !url.contains(['?', '#'])
}

/// The items of a JSON Web Key Set, usable or not.
///
/// # Errors
/// If it is no such set.
pub fn listed_keys(json: &[u8]) -> serde_json::Result<Vec<serde_json::Value>> {
    #[derive(Deserialize)]
    struct Document {
        keys: Vec<serde_json::Value>,
    }
    Ok(serde_json::from_slice::<Document>(json)?.keys)
}

/// How rules name a user of a provider.
pub fn user(provider: &str, name: &str) -> String {
    format!("user:{provider}/{name}")
}

/// How rules name a group of a provider.
pub fn group(provider: &str, name: &str) -> String {
    format!("group:{provider}/{name}")
}

/// The provider that an item of `who` names, if it is a user or a group.
pub fn provider_of(who: &str) -> Option<&str> {
    let rest = who.strip_prefix("user:").or_else(|| who.strip_prefix("group:"))?;
    Some(rest.split_once('/')?.0)
}

/// Whether this can name a user. Histories show it unquoted, so it has no blanks, double quotes or invisible characters.
pub fn is_user_name(name: &str) -> bool {
    // The Hangul fillers count as letters, but look like blanks.
    let is_filler = |c| matches!(c, '\u{115f}' | '\u{1160}' | '\u{3164}' | '\u{ffa0}');
    let is_allowed = |c: char| (c.is_alphanumeric() && !is_filler(c)) || (c.is_ascii_graphic() && c != '"');
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed)
}

/// Whether this can name a group, like `Domain Admins` or `/platform/sre`.
pub fn is_group_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use crate::access_file::AccessFile;

    const SECTION: &str = "[[oidc]]\nname = 'corp'\nurl = 'https://login.example/a'\naudiences = ['dtkv']\n";

    fn parse(who: &str, sections: &str) -> Result<AccessFile, String> {
        let text = format!("mode = 'log'\nallow = [{{ who = ['{who}'], verbs = ['operate'] }}]\n{sections}");
        AccessFile::parse(&text).map_err(|problem| problem.0)
    }

    #[test]
    fn mistakes_in_a_provider_are_named() {
        for (sections, expected) in [
            (SECTION.replace("corp", "a/b"), "[[oidc]] number 1: name must"),
            (SECTION.replace("https", "http"), "url must"),
            (SECTION.replace("login", "me:pw@login"), "url must"),
            (SECTION.replace("/a'", "/.well-known/openid-configuration'"), "remove /.well-known/"),
            (SECTION.replace("'dtkv'", ""), "audiences must"),
            (format!("{SECTION}ca = '/etc/ca.crt'"), "ca has no certificate"),
            (format!("{SECTION}user_claim = ''"), "claim is empty"),
            (format!("{SECTION}{}", SECTION.replace("/a'", "/b'")), "number 2: an earlier one"),
            (format!("{SECTION}{}", SECTION.replace("corp", "other")), "number 2: an earlier one"),
        ] {
            let problem = parse("anyone", &sections).unwrap_err();
            assert!(problem.contains(expected), "{sections}: {problem}");
        }
    }

    #[test]
    fn rules_name_users_and_groups_with_their_provider() {
        for who in ["user:corp/Zoë+x@example.com", "user:corp/auth0|7", "group:corp//all/Domain Admins"] {
            let file = parse(who, SECTION).unwrap();
            assert_eq!(file.warnings(), [""; 0]);
            assert_eq!(AccessFile::parse(&file.render()), Ok(file));
        }
        for who in ["user:a@example.com", "user:corp/", "user:corp/a b", "group:/admins"] {
            assert!(parse(who, SECTION).unwrap_err().contains("user:PROVIDER/NAME"), "{who}");
        }
        let warnings = parse("group:crop/a", SECTION).unwrap().warnings();
        assert!(warnings.concat().contains("no [[oidc]] has the name crop"), "{warnings:?}");
    }
}
