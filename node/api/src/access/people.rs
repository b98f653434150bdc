//! Maps the claims of an OpenID Connect token to a user and groups.

use dtkv_credentials::oidc::{self, EMAIL, NAME_BYTES_MAX, Provider};
use dtkv_credentials::{owner, token};
use serde_json::Value;

/// The subject of a verified token.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct User {
    pub identity: String,
    /// The user's groups, as the token lists them.
    pub groups: Vec<String>,
    /// Why the token has no groups, and what to do, if it lacks their claim.
    pub missing_groups: Option<String>,
    pub owner_prefix: [u8; 8],
}

impl User {
    pub fn from_claims(provider: &Provider, subject: &str, claims: &Value) -> Result<User, String> {
        // Clients would derive their ids from the ServiceAccount.
        if token::service_account(subject).is_some() {
            return Err("its subject is a ServiceAccount, whose issuer belongs in an [[issuer]]".to_owned());
        }
        if subject.is_empty() {
            return Err("its claim sub is empty".to_owned());
        }
        let groups = match claim(claims, provider.groups_claim()) {
            Value::Array(items) => items.as_slice(),
            single => std::slice::from_ref(single),
        };
        let groups = groups.iter().filter_map(Value::as_str);
        Ok(User {
            identity: provider.user(user_name(provider, claims)?),
            groups: groups.map(str::to_owned).collect(),
            missing_groups: missing_groups(provider.groups_claim(), claims),
            owner_prefix: owner::prefix(&token::account(&provider.url, subject)),
        })
    }
}

fn user_name<'c>(provider: &Provider, claims: &'c Value) -> Result<&'c str, String> {
    let wanted = provider.user_claim();
    let Some(name) = claim(claims, wanted).as_str() else {
        return Err(format!(
            "it lacks the claim {wanted}; ask for the scope that has it, or set another user claim"
        ));
    };
    if !oidc::is_user_name(name) {
        return Err(format!(
            "its claim {wanted} must have 1 to {NAME_BYTES_MAX} bytes of letters, digits and ASCII punctuation, without \
             blanks or double quotes; set another user claim"
        ));
    }
    if wanted == EMAIL && !provider.trust_unverified_email {
        check_verified(name, claims)?;
    }
    Ok(name)
}

fn check_verified(address: &str, claims: &Value) -> Result<(), String> {
    match &claims["email_verified"] {
        Value::Bool(true) => Ok(()),
        // Some providers send a string.
        Value::String(text) if text == "true" => Ok(()),
        // Okta and Entra ID omit the claim even for verified addresses, so only the administrator can help.
        Value::Null => Err(format!(
            "it has no claim email_verified, so the address {address} cannot name the user; set another user claim, \
             like preferred_username for Okta or oid for Entra ID"
        )),
        _ => Err(format!(
            "its e-mail address {address} is not verified (email_verified); verify it at the provider"
        )),
    }
}

/// A token without the claim is still accepted, because rules may name its user.
fn missing_groups(wanted: &str, claims: &Value) -> Option<String> {
    if !claim(claims, wanted).is_null() {
        return None;
    }
    // This is a distributed claim (OpenID Connect Core 5.6.2). Nodes have no credentials to fetch it.
    Some(if claims["_claim_names"].get(wanted).is_some() {
        format!(
            "the token only points to the claim {wanted} (_claim_names), as for a user in too many groups; have the \
             provider list only those that rules name"
        )
    } else {
        format!(
            "the token has no claim {wanted}; if the user is in a group, ask for the scope that has it, or set another \
             groups claim"
        )
    })
}

/// The claim of this name, which may be a URL, or else the nested one at a path like `realm_access.roles`.
fn claim<'c>(claims: &'c Value, name: &str) -> &'c Value {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |outer, part| &outer[part]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn corp() -> Provider {
        Provider { name: "corp".into(), url: "https://login.example".into(), ..Provider::default() }
    }

    #[test]
    fn an_address_counts_only_if_it_is_verified_or_trusted() {
        let trusting = Provider { trust_unverified_email: true, ..corp() };
        for (verified, is_accepted) in [
            (json!(true), true),
            (json!("true"), true),
            (json!(false), false),
            (json!(1), false),
            (json!(null), false),
        ] {
            let claims = json!({"email": "Ann@Example.com", "email_verified": verified});
            assert_eq!(User::from_claims(&corp(), "7", &claims).is_ok(), is_accepted, "{claims}");
            let user = User::from_claims(&trusting, "7", &claims).unwrap();
            assert_eq!(user.identity, "user:corp/ann@example.com");
        }
    }

    #[test]
    fn a_token_without_email_verified_is_refused_with_a_remedy_that_works() {
        let claims = json!({"email": "ann@example.com", "preferred_username": "ann", "oid": "0-1"});
        let refusal = User::from_claims(&corp(), "7", &claims).unwrap_err();
        for (name, identity) in [("preferred_username", "user:corp/ann"), ("oid", "user:corp/0-1")] {
            assert!(refusal.contains(name) && !refusal.contains("verify it"), "{refusal}");
            let provider = Provider { user_claim: Some(name.into()), ..corp() };
            assert_eq!(User::from_claims(&provider, "7", &claims).unwrap().identity, identity);
        }
    }

    #[test]
    fn no_claim_leaves_the_names_of_its_provider() {
        let provider = Provider { user_claim: Some("login".into()), ..corp() };
        let user = |name: Value| User::from_claims(&provider, "7", &json!({"login": name, "groups": name}));
        for name in ["sa:shop/cart", "token:a", "anyone", "user:other/A", "../other/a"] {
            let User { identity, groups, owner_prefix, .. } = user(json!(name)).unwrap();
            assert_eq!((identity, groups), (format!("user:corp/{name}"), vec![name.to_owned()]));
            assert_ne!(owner_prefix, owner::prefix(name));
        }
        for name in
            ["", "a as cert:b", "a\"", "a\n", "a\u{202e}", "a\u{3164}as\u{3164}cert:b", &"a".repeat(256)]
        {
            assert!(user(json!(name)).unwrap_err().contains("its claim login must"), "{name}");
        }
        assert!(user(json!(["a"])).unwrap_err().contains("lacks the claim login"));
        assert!(User::from_claims(&provider, "system:serviceaccount:a:b", &json!({"login": "a"})).is_err());
    }

    #[test]
    fn a_missing_claim_of_groups_is_explained() {
        let why = |claims: Value| missing_groups("groups", &claims).unwrap_or_default();
        assert_eq!(why(json!({"groups": []})), "");
        assert!(why(json!({})).contains("no claim groups"));
        assert!(why(json!({"_claim_names": {"roles": "src1"}})).contains("no claim groups"));
        assert!(why(json!({"_claim_names": {"groups": "src1"}})).contains("too many groups"));
    }

    #[test]
    fn groups_come_from_a_plain_or_nested_claim() {
        let claims = json!({"sub": "7", "https://a.example/g": ["x", 1], "realm": {"roles": ["y", "z"]}});
        let groups = |name: &str| {
            let provider =
                Provider { user_claim: Some("sub".into()), groups_claim: Some(name.into()), ..corp() };
            User::from_claims(&provider, "7", &claims).unwrap().groups.join(" ")
        };
        assert_eq!(groups("https://a.example/g"), "x");
        assert_eq!(groups("realm.roles"), "y z");
        assert_eq!([groups("realm"), groups("sub.x"), groups("absent")], ["", "", ""]);
    }
}
