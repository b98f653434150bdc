//! Connects to S3, Google Cloud Storage and Azure. Without credentials, their clients fall back to the instance
//! metadata service, so this module refuses to build one then, unless the user has opted in.

mod token_service;

use crate::{Error, Result};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{Certificate, ClientOptions, ObjectStore, RetryConfig};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of one request. It allows for transferring a part over a slow link.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The store's own retries, for requests that fail quickly. `retry.rs` handles longer outages.
const RETRIES: usize = 2;
const RETRY_TIME: Duration = Duration::from_secs(3);
/// The environment variable with additional CA certificates, in PEM.
const CA_VARIABLE: &str = "DTKV_BACKUP_CA";
const VIRTUAL_HOSTED_VARIABLE: &str = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST";

/// The sets of environment variables that make up complete credentials, by URL scheme.
const CREDENTIALS: &[(&str, &[&str])] = &[
    ("s3", &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]),
    ("s3", &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"]),
    ("gs", &["GOOGLE_SERVICE_ACCOUNT_KEY"]),
    ("gs", &["GOOGLE_APPLICATION_CREDENTIALS"]),
    ("az", &["AZURE_STORAGE_ACCOUNT_KEY"]),
    ("az", &["AZURE_STORAGE_SAS_TOKEN"]),
    ("az", &["AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET"]),
    ("az", &["AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_FEDERATED_TOKEN_FILE"]),
];

/// The variables that name a server, by scheme and precedence.
const ENDPOINTS: &[(&str, &str)] = &[
    ("s3", "AWS_ENDPOINT_URL_S3"),
    ("s3", "AWS_ENDPOINT_URL"),
    ("s3", "AWS_ENDPOINT"),
    ("gs", "GOOGLE_BASE_URL"),
    ("az", "AZURE_STORAGE_ENDPOINT"),
    ("az", "AZURE_ENDPOINT"),
];

/// How to reach an object store.
#[derive(Clone, Default)]
pub struct Access {
    /// The URL of the server, if it is not the provider's default.
    pub endpoint: Option<String>,
    /// The region of an S3 bucket.
    pub region: Option<String>,
    /// Whether a server on another machine may be used without TLS.
    pub allow_http: bool,
    /// Whether the instance metadata service may be asked for credentials.
    pub instance_credentials: bool,
    /// The environment, with the credentials.
    pub variables: BTreeMap<String, String>,
}

impl Access {
    /// Returns a variable's value, trimmed, because secrets made from files often end with a newline.
    fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// The configured endpoint, or `None` for the provider's default.
    pub(super) fn endpoint_for(&self, scheme: &str) -> Option<&str> {
        let mut named = ENDPOINTS.iter().filter(|(of, _)| *of == scheme);
        self.endpoint.as_deref().or_else(|| named.find_map(|(_, name)| self.variable(name)))
    }

    /// Passes the environment variables with this prefix to a builder, except those that our own options control.
    fn configure<B, K: FromStr>(&self, builder: B, prefix: &str, set: impl Fn(B, K, String) -> B) -> B {
        let is_option = |name: &str| {
            ENDPOINTS.iter().any(|(_, endpoint)| *endpoint == name)
                || name.ends_with("_ALLOW_HTTP")
                || name.ends_with("_CREDENTIAL_TYPE") && !self.instance_credentials
        };
        let names = self.variables.keys().filter(|name| name.starts_with(prefix) && !is_option(name));
        let settings =
            names.filter_map(|name| Some((name.to_ascii_lowercase().parse().ok()?, self.variable(name)?)));
        settings.fold(builder, |builder, (key, value)| set(builder, key, value.to_owned()))
    }

    fn check_credentials(&self, scheme: &str) -> Result<()> {
        let sets: Vec<_> =
            CREDENTIALS.iter().filter(|(of, _)| *of == scheme).map(|(_, names)| *names).collect();
        if sets.is_empty() {
            return Err(Error::Invalid(format!(
                "{scheme}:// is not supported; use a directory, s3://, gs:// or az://"
            )));
        }
        // Check this here: if a token was given in place of a file name, the store's error would print it.
        let is_missing =
            |name: &str| self.variable(name).is_some_and(|path| !std::path::Path::new(path).exists());
        if let Some(name) = sets.concat().into_iter().find(|name| name.ends_with("_FILE") && is_missing(name))
        {
            return Err(Error::Invalid(format!("{name} must name a file that exists")));
        }
        if self.instance_credentials
            || sets.iter().any(|names| names.iter().all(|name| self.variable(name).is_some()))
        {
            return Ok(());
        }
        let sets: Vec<String> = sets.iter().map(|names| names.join(" and ")).collect();
        Err(Error::Invalid(format!(
            "there are no credentials for {scheme}://; set {}, or use those of this machine with --instance-credentials",
            sets.join(", or ")
        )))
    }

    /// Validates the endpoint, and returns whether it uses plain HTTP.
    fn check_endpoint(&self, endpoint: &str) -> Result<bool> {
        check_no_secret(endpoint)?;
        let url = endpoint.parse::<http::Uri>().unwrap_or_default();
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match url.scheme_str() {
            Some("https") => Ok(false),
            Some("http") if is_local || self.allow_http => Ok(true),
            Some("http") => {
                Err(Error::Invalid(format!("{endpoint} has no TLS; use https://, or --allow-http")))
            }
            _ => {
                Err(Error::Invalid(format!("the endpoint {endpoint:?} must be a URL like https://HOST:PORT")))
            }
        }
    }

    /// With virtual-hosted requests, the S3 client does not add the bucket to an endpoint. It would then take the
    /// server's list of buckets for an empty listing.
    fn check_names_bucket(&self, endpoint: &str, bucket: &str) -> Result<()> {
        let setting = self.variable(VIRTUAL_HOSTED_VARIABLE).unwrap_or_default().to_ascii_lowercase();
        let is_virtual_hosted = matches!(setting.as_str(), "1" | "true" | "on" | "yes" | "y");
        let url = endpoint.parse::<http::Uri>().unwrap_or_default();
        let is_in_host = format!("{}.", url.host().unwrap_or_default()).starts_with(&format!("{bucket}."));
        if is_virtual_hosted && !is_in_host && url.path().trim_matches('/') != bucket {
            return Err(Error::Invalid(format!(
                "with {VIRTUAL_HOSTED_VARIABLE}, the endpoint {endpoint} must name the bucket, like \
                 https://{bucket}.HOST; add it, or remove the variable"
            )));
        }
        Ok(())
    }

    fn authorities(&self) -> object_store::Result<Vec<Certificate>> {
        let mut all =
            Certificate::from_pem_bundle(self.variable(CA_VARIABLE).unwrap_or_default().as_bytes())?;
        if rustls_native_certs::load_native_certs().certs.is_empty() {
            all.extend(
                webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().flat_map(|der| Certificate::from_der(der)),
            );
        }
        Ok(all)
    }
}

pub(super) fn open(scheme: &str, bucket: &str, access: &Access) -> Result<Arc<dyn ObjectStore>> {
    access.check_credentials(scheme)?;
    if access.variable(CA_VARIABLE).is_some_and(|text| !text.contains("BEGIN CERTIFICATE")) {
        return Err(Error::Invalid(format!(
            "{CA_VARIABLE} must have the text of certificates in PEM, not a file name"
        )));
    }
    let endpoint = access.endpoint_for(scheme);
    let is_plain = endpoint.map_or(Ok(false), |endpoint| access.check_endpoint(endpoint))?;
    if let ("s3", Some(endpoint)) = (scheme, endpoint) {
        access.check_names_bucket(endpoint, bucket)?;
    }
    if let Some(endpoint) = endpoint {
        token_service::check(scheme, endpoint, access)?;
    }
    let options = ClientOptions::new().with_allow_http(is_plain).with_timeout(TIMEOUT);
    build(scheme, bucket, endpoint, options, access).map_err(|error| {
        let cause = match scheme {
            // The Google client's errors quote the text that it cannot parse, which may be a secret.
            "gs" => "GOOGLE_SERVICE_ACCOUNT_KEY, or the file in GOOGLE_APPLICATION_CREDENTIALS, must be a key in JSON".into(),
            _ => without_secrets(&error.to_string()),
        };
        Error::Invalid(format!("cannot use {scheme}://{bucket}: {cause}"))
    })
}

fn build(
    scheme: &str,
    bucket: &str,
    endpoint: Option<&str>,
    options: ClientOptions,
    access: &Access,
) -> object_store::Result<Arc<dyn ObjectStore>> {
    let options = access.authorities()?.into_iter().fold(options, ClientOptions::with_root_certificate);
    let retry = RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIME, ..RetryConfig::default() };
    Ok(match scheme {
        "s3" => {
            let s3 = AmazonS3Builder::new().with_client_options(options).with_retry(retry);
            let s3 = access.configure(s3, "AWS_", AmazonS3Builder::with_config).with_bucket_name(bucket);
            let s3 = access.region.iter().fold(s3, AmazonS3Builder::with_region);
            Arc::new(endpoint.into_iter().fold(s3, AmazonS3Builder::with_endpoint).build()?)
        }
        "gs" => {
            let gs = GoogleCloudStorageBuilder::new().with_client_options(options).with_retry(retry);
            let gs = access
                .configure(gs, "GOOGLE_", GoogleCloudStorageBuilder::with_config)
                .with_bucket_name(bucket);
            Arc::new(endpoint.into_iter().fold(gs, GoogleCloudStorageBuilder::with_base_url).build()?)
        }
        _ => {
            let az = MicrosoftAzureBuilder::new().with_client_options(options).with_retry(retry);
            let az = access
                .configure(az, "AZURE_", MicrosoftAzureBuilder::with_config)
                .with_container_name(bucket);
            Arc::new(endpoint.into_iter().fold(az, |az, url| az.with_endpoint(url.to_owned())).build()?)
        }
    })
}

/// Refuses a URL that may contain credentials, because URLs appear in process lists, logs and statuses. The error does
/// not quote the URL.
pub(super) fn check_no_secret(url: &str) -> Result<()> {
    if url.contains(['@', '?']) {
        Err(Error::Invalid(
            "a URL must have neither @ nor ?; pass credentials in environment variables".into(),
        ))
    } else {
        Ok(())
    }
}

/// Redacts an error message: removes the query strings of URLs, and keeps only the code and message of a server's XML
/// response.
pub(super) fn without_secrets(error: &str) -> String {
    let element = |name: &str| error.split_once(&format!("<{name}>"))?.1.split('<').next();
    let error = match element("Code") {
        Some(code) => &format!("{code}: {}", element("Message").unwrap_or_default()),
        None => error.split("</Message>").next().unwrap_or_default(),
    };
    let words = error.split_whitespace().map(|word| match word.split_once('?') {
        Some((url, _)) if url.contains("://") => url,
        _ => word,
    });
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_answer_of_a_server_shows_no_token() {
        for code in ["<Code>Denied</Code>", ""] {
            let shown = super::without_secrets(&format!(
                "{code}<Message>for https://a/b?hidden now</Message><Token>hidden"
            ));
            assert!(shown.ends_with("for https://a/b now") && !shown.contains("hidden"), "{shown}");
        }
    }
}
