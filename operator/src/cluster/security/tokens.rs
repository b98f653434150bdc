//! Creates and rotates the static tokens in clients' Secrets.

use super::secret::{ManagedSecret, OPAQUE};
use super::secret_ctx::{SecretContext, owner};
use super::trust::Trust;
use crate::failure::Failure;
use crate::security::token::Tokens;
use dtkv_crds::DtKvAccess;
use dtkv_crds::names::ANNOTATION_ROTATE_TOKENS;
use dtkv_credentials::TOKEN;
use dtkv_credentials::access_file::{AccessFile, Hashes};
use dtkv_credentials::token::{generate, static_name};
use kube::ResourceExt;
use serde_json::json;

const NEXT: &str = "next-token";
const PREVIOUS: &str = "previous-hash";

/// The tokens that are in force.
#[derive(Clone, Copy)]
pub struct Accepted<'a> {
    /// The current access file, unless it is lost.
    pub file: Option<&'a AccessFile>,
    /// Whether all nodes have loaded it.
    pub is_loaded: bool,
}

impl<'a> Accepted<'a> {
    pub fn hashes(self, name: &str) -> &'a [String] {
        self.file.and_then(|file| file.tokens.get(name)).map_or(&[], Hashes::all)
    }
}

/// Keeps a token and `ca.crt` in the Secret `name`, and returns the hashes that nodes should accept.
pub async fn reconcile(
    secret_ctx: &SecretContext<'_>,
    access: &DtKvAccess,
    name: &str,
    trust: &Trust,
    accepted: Accepted<'_>,
) -> Result<Vec<String>, Failure> {
    let mut stored = ManagedSecret::read(secret_ctx, name, OPAQUE, owner(access)).await?;
    // A token that was removed from the rules may have leaked, so it is never accepted again.
    let is_withdrawn = accepted.file.is_some() && accepted.hashes(name).is_empty();
    let text = |key| if is_withdrawn { None } else { stored.text(key) };
    let read = |key| Some(text(key)?.trim().to_owned()).filter(|token| static_name(token) == Some(name));
    let request = access.annotations().get(ANNOTATION_ROTATE_TOKENS).map(String::as_str);
    let is_requested =
        stored.exists() && request.is_some() && request != stored.annotation(ANNOTATION_ROTATE_TOKENS);
    let mut tokens = Tokens {
        current: read(TOKEN).map_or_else(|| generate(name), Ok)?,
        next: if is_requested { Some(generate(name)?) } else { read(NEXT) },
        previous: text(PREVIOUS).and_then(|text| serde_json::from_str(text).ok()),
    };
    // A damaged hash would make the whole file invalid.
    tokens.previous.take_if(|(hash, _)| !accepted.hashes(name).contains(hash));
    let is_loaded =
        |hash: &str| accepted.is_loaded && accepted.hashes(name).iter().any(|known| known == hash);
    tokens.advance(is_loaded, secret_ctx.now, secret_ctx.context.ca_overlap);
    let previous = tokens.previous.as_ref().map(|previous| json!(previous).to_string());
    let mut data = vec![
        (TOKEN, Some(tokens.current.as_str())),
        (NEXT, tokens.next.as_deref()),
        (PREVIOUS, previous.as_deref()),
    ];
    if !trust.pem.is_empty() {
        data.extend(trust.files());
    }
    stored.write(secret_ctx, &data, &[(ANNOTATION_ROTATE_TOKENS, request)]).await?;
    Ok(tokens.hashes())
}
