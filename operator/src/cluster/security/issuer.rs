//! Reads the keys with which nodes check the tokens of ServiceAccounts.

use super::keeper::Keeper;
use crate::failure::Failure;
use dtkv_crds::names;
use dtkv_credentials::access_file::Issuer;
use dtkv_operator_decide::observed::Seconds;
use serde_json::{Value, json};

const READ_EVERY: Seconds = 60;

/// The ServiceAccount token issuer of the Kubernetes cluster, cached for a minute. The keys come from the API server,
/// never from the issuer's URL.
pub async fn read(keeper: &Keeper<'_>) -> Result<Issuer, Failure> {
    let context = keeper.context;
    let uid = keeper.objects.uid();
    if let Some((read_at, issuer)) = context.remember(uid, |known| known.token_issuer.clone())
        && keeper.now.abs_diff(read_at) < READ_EVERY
    {
        return Ok(issuer);
    }
    let configuration = keeper.api.document("/.well-known", "openid-configuration").await?;
    let mut keys =
        keeper.api.document("/openid/v1", "jwks").await?["keys"].as_array().cloned().unwrap_or_default();
    let Some(url) = (if keys.is_empty() { None } else { configuration["issuer"].as_str() }) else {
        return Err(Failure::Unusable(
            "the API server publishes no keys for ServiceAccount tokens; use certificates or static tokens"
                .to_owned(),
        ));
    };
    // API servers may list them in different orders.
    keys.sort_by_key(Value::to_string);
    let audience = names::audience(&keeper.name, &keeper.namespace);
    let issuer = Issuer { url: url.to_owned(), audience, keys: json!({"keys": keys}).to_string() };
    context.remember(uid, |known| known.token_issuer = Some((keeper.now, issuer.clone())));
    Ok(issuer)
}
