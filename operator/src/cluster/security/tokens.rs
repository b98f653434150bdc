//! The Secrets with static tokens.

use super::keeper::{Keeper, owner};
use super::secret::{OPAQUE, Stored};
use crate::failure::Failure;
use crate::security::token::Tokens;
use dtkv_crds::DtKvAccess;
use dtkv_crds::names::ANNOTATION_ROTATE_TOKENS;
use dtkv_credentials::token::{generate, static_name};
use dtkv_credentials::{CA, TOKEN};
use kube::ResourceExt;
use serde_json::json;

const NEXT: &str = "next-token";
const PREVIOUS: &str = "previous-hash";

/// Keeps a token and `ca.crt` in the Secret `name`, and returns the hashes that nodes should accept. All nodes accept
/// those in `loaded`.
pub async fn keep(
    keeper: &Keeper<'_>,
    access: &DtKvAccess,
    name: &str,
    ca: &str,
    loaded: &[String],
) -> Result<Vec<String>, Failure> {
    let mut stored = Stored::read(keeper, name, OPAQUE, owner(access)).await?;
    let read =
        |key| Some(stored.text(key)?.trim().to_owned()).filter(|token| static_name(token) == Some(name));
    let request = access.annotations().get(ANNOTATION_ROTATE_TOKENS).map(String::as_str);
    let is_requested =
        stored.exists() && request.is_some() && request != stored.annotation(ANNOTATION_ROTATE_TOKENS);
    let mut tokens = Tokens {
        current: read(TOKEN).map_or_else(|| generate(name), Ok)?,
        next: if is_requested { Some(generate(name)?) } else { read(NEXT) },
        previous: stored.text(PREVIOUS).and_then(|text| serde_json::from_str(text).ok()),
    };
    tokens.advance(|hash| loaded.iter().any(|known| known == hash), keeper.now, keeper.context.ca_overlap);
    let previous = tokens.previous.as_ref().map(|previous| json!(previous).to_string());
    let mut data = vec![
        (TOKEN, Some(tokens.current.as_str())),
        (NEXT, tokens.next.as_deref()),
        (PREVIOUS, previous.as_deref()),
    ];
    data.extend((!ca.is_empty()).then_some((CA, Some(ca))));
    stored.write(keeper, &data, &[(ANNOTATION_ROTATE_TOKENS, request)]).await?;
    Ok(tokens.hashes())
}
