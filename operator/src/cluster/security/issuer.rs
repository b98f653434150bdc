//! Reads the keys with which nodes check the tokens of ServiceAccounts.

use super::secret_ctx::SecretContext;
use crate::failure::Failure;
use dtkv_crds::names;
use dtkv_credentials::access_file::Issuer;
use dtkv_operator_decide::observed::Seconds;
use serde_json::{Value, json};

const READ_EVERY: Seconds = 60;

/// The ServiceAccount token issuer of the Kubernetes cluster, cached for a minute. The keys come from the API server,
/// never from the issuer's URL.
pub async fn read(secret_ctx: &SecretContext<'_>) -> Result<Issuer, Failure> {
    let context = secret_ctx.context;
    let uid = secret_ctx.objects.uid();
    if let Some((read_at, issuer)) = context.remember(uid, |known| known.token_issuer.clone())
        && secret_ctx.now.abs_diff(read_at) < READ_EVERY
    {
        return Ok(issuer);
    }
    let configuration = secret_ctx.api.document("/.well-known", "openid-configuration").await?;
    let mut keys =
        secret_ctx.api.document("/openid/v1", "jwks").await?["keys"].as_array().cloned().unwrap_or_default();
    let Some(url) = (if keys.is_empty() { None } else { configuration["issuer"].as_str() }) else {
        return Err(Failure::Unusable(
            "the API server publishes no keys for ServiceAccount tokens; use certificates or static tokens"
                .to_owned(),
        ));
    };
    // API servers may list them in different orders.
    keys.sort_by_key(Value::to_string);
    let audience = names::audience(&secret_ctx.name, &secret_ctx.namespace);
    let issuer = Issuer { url: url.to_owned(), audience, keys: json!({"keys": keys}).to_string() };
    context.remember(uid, |known| known.token_issuer = Some((secret_ctx.now, issuer.clone())));
    Ok(issuer)
}
