//! Some credentials are first exchanged at a token service. The stores' clients default to that of the public cloud,
//! whatever the endpoint, and would hand it the secret for a private server. So this module refuses that default unless
//! the bucket is in the same cloud.

use super::Access;
use crate::{Error, Result};

// For each store, the credentials that its client exchanges, and the variables that name its token service.
const AWS_SECRETS: &[&str] = &["AWS_WEB_IDENTITY_TOKEN_FILE"];
const AWS_SERVICES: &[&str] = &["AWS_ENDPOINT_URL_STS"];
const AZURE_SECRETS: &[&str] =
    &["AZURE_FEDERATED_TOKEN_FILE", "AZURE_CLIENT_SECRET", "AZURE_STORAGE_CLIENT_SECRET"];
const AZURE_SERVICES: &[&str] = &["AZURE_AUTHORITY_HOST", "AZURE_STORAGE_AUTHORITY_HOST"];
/// The domains of storage accounts in Azure's public cloud.
const AZURE_DOMAINS: &[&str] = &[".core.windows.net", ".storage.azure.net", ".fabric.microsoft.com"];

/// Refuses credentials that would go to a token service which the user has not named.
pub(super) fn check(scheme: &str, endpoint: &str, access: &Access) -> Result<()> {
    let is_set = |name: &str| access.variable(name).is_some();
    let url = endpoint.parse::<http::Uri>().unwrap_or_default();
    let host = url.host().unwrap_or_default().to_ascii_lowercase();
    // Keys take precedence, and are never sent.
    let uses_azure_key = is_set("AZURE_STORAGE_ACCOUNT_KEY") && !is_set("AZURE_CREDENTIAL_TYPE");
    let (secrets, services, cloud) = match scheme {
        "s3" if !is_set("AWS_ACCESS_KEY_ID") && !is_amazon_s3(&host) => (AWS_SECRETS, AWS_SERVICES, "Amazon"),
        "az" if !uses_azure_key && !AZURE_DOMAINS.iter().any(|domain| host.ends_with(*domain)) => {
            (AZURE_SECRETS, AZURE_SERVICES, "Microsoft")
        }
        _ => return Ok(()),
    };
    let is_named = services.iter().copied().any(is_set);
    match secrets.iter().copied().find(|name| is_set(name)) {
        Some(secret) if !is_named => Err(Error::Invalid(format!(
            "the secret of {secret} would go to {cloud}'s public token service, although the endpoint is {endpoint}; \
             set {} to the https:// URL of the token service for that endpoint",
            services[0]
        ))),
        _ => Ok(()),
    }
}

/// The domain alone proves nothing, because the machines and load balancers of Amazon's customers have it too.
fn is_amazon_s3(host: &str) -> bool {
    host.ends_with(".amazonaws.com") && host.split('.').any(|label| matches!(label, "s3" | "s3-fips"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Location;

    const LOCAL: &str = "https://127.0.0.1:1";
    const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE AWS_ROLE_ARN";
    const AZURE_CLIENT: &str = "AZURE_STORAGE_ACCOUNT_NAME AZURE_TENANT_ID AZURE_CLIENT_ID";

    /// Each variable names a file that exists.
    fn access(names: &str) -> Access {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let variables = names.split(' ').map(|name| (name.to_owned(), file.to_owned())).collect();
        Access { endpoint: Some(LOCAL.to_owned()), variables, ..Access::default() }
    }

    #[test]
    fn a_private_server_needs_a_named_token_service() {
        for (url, names, service) in [
            ("s3://bucket", WEB_IDENTITY.to_owned(), "AWS_ENDPOINT_URL_STS"),
            ("az://bucket", format!("{AZURE_CLIENT} AZURE_FEDERATED_TOKEN_FILE"), "AZURE_AUTHORITY_HOST"),
            ("az://bucket", format!("{AZURE_CLIENT} AZURE_CLIENT_SECRET"), "AZURE_AUTHORITY_HOST"),
        ] {
            // Opening a location sends no request.
            let mut access = access(&names);
            let refusal = Location::open(url, &access).err().expect("a refusal").to_string();
            assert!(refusal.contains(service) && !refusal.contains("Cargo.toml"), "{refusal}");
            access.variables.insert(service.to_owned(), LOCAL.to_owned());
            Location::open(url, &access).unwrap();
        }
    }

    #[test]
    fn only_keys_and_buckets_of_the_public_cloud_need_none() {
        for (scheme, host, names, is_accepted) in [
            ("s3", "S3.eu-west-1.amazonaws.com", WEB_IDENTITY, true),
            ("s3", "bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com:443", WEB_IDENTITY, true),
            ("s3", "s3-1.eu-west-1.elb.amazonaws.com", WEB_IDENTITY, false),
            ("s3", "s3.cn-north-1.amazonaws.com.cn", WEB_IDENTITY, false),
            ("s3", "s3.invalid", WEB_IDENTITY, false),
            ("s3", "s3.invalid", "AWS_WEB_IDENTITY_TOKEN_FILE AWS_ACCESS_KEY_ID", true),
            ("az", "a.blob.core.windows.net", "AZURE_CLIENT_SECRET", true),
            ("az", "a.blob.core.chinacloudapi.cn", "AZURE_CLIENT_SECRET", false),
            ("az", "a.invalid", "AZURE_CLIENT_SECRET AZURE_STORAGE_ACCOUNT_KEY", true),
        ] {
            let checked = check(scheme, &format!("https://{host}"), &access(names));
            assert_eq!(checked.is_ok(), is_accepted, "{host} with {names}");
        }
    }
}
