//! Keycloak on loopback, with the realm `corp`. Ann is in `platform` and many other groups, Bob in none, and Eve's
//! address is unverified.

use anyhow::{Context, Result, ensure};
use dtkv_credentials::names::Role;
use dtkv_e2e::checker::ports::free_address;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, poll_slowly};
use dtkv_e2e::cluster::{Cluster, host};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::path::PathBuf;
use tokio::process::{Child, Command};

pub const INSTALLER: &str = "e2e/tools/oidc.sh";
/// The secret of all users and clients.
pub const SECRET: &str = "only-for-this-test";

pub struct Keycloak {
    pub issuer: String,
    origin: String,
    ca: PathBuf,
    script: Child,
}

impl Drop for Keycloak {
    fn drop(&mut self) {
        // The script forwards this signal to Java, which would outlive a SIGKILL of the script.
        if let Some(id) = self.script.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process(id, Signal::TERM);
        }
    }
}

fn realm(callback: &str) -> Value {
    let config = json!({"claim.name": "groups", "full.path": "false", "id.token.claim": "true", "access.token.claim": "true"});
    // Random, because the proxy compresses its cookies.
    let names = Vec::from_iter((0..100).map(|_| format!("{:032x}", rand::random::<u128>())));
    let many = Vec::from_iter(names.iter().map(String::as_str).chain(["platform"]));
    let groups = json!({"name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper", "config": config});
    let user = |name: &str, is_verified: bool, groups: &[&str]| {
        json!({
            "username": name, "firstName": name, "lastName": "Test", "enabled": true, "groups": groups,
            "email": format!("{name}@example.com"), "emailVerified": is_verified,
            "credentials": [{"type": "password", "value": SECRET}],
        })
    };
    json!({
        "realm": "corp", "enabled": true, "groups": Vec::from_iter(many.iter().map(|name| json!({"name": name}))),
        "users": [user("ann", true, &many), user("bob", true, &[]), user("eve", false, &["platform"])],
        "clients": [
            {"clientId": "dtkv-console", "secret": SECRET, "redirectUris": [callback], "protocolMappers": [groups]},
            {"clientId": "dtkv-cli", "publicClient": true, "directAccessGrantsEnabled": true, "protocolMappers": [groups]},
        ],
    })
}

impl Keycloak {
    pub async fn start(cluster: &Cluster, callback: &str) -> Result<Keycloak> {
        let address = free_address();
        let tls = cluster.keys().issue("keycloak", Role::Node(99))?;
        let origin = format!("https://{address}");
        let mut command = Command::new(host::installed("oidc/keycloak/bin/kc.sh", INSTALLER)?);
        command.args(["start", "--optimized", "--cache=local", "--http-host=127.0.0.1", "--log-level=warn"]);
        command.arg(format!("--https-port={}", address.port())).arg(format!("--hostname={origin}"));
        command.env("KC_HTTPS_CERTIFICATE_FILE", tls.join("tls.crt"));
        command.env("KC_HTTPS_CERTIFICATE_KEY_FILE", tls.join("tls.key"));
        command.env("KC_DB_URL", "jdbc:h2:mem:keycloak;DB_CLOSE_DELAY=-1;NON_KEYWORDS=VALUE");
        command.env("KC_BOOTSTRAP_ADMIN_USERNAME", "admin").env("KC_BOOTSTRAP_ADMIN_PASSWORD", SECRET);
        command.env("JAVA_OPTS_APPEND", "-XX:TieredStopAtLevel=1");
        let script = command.spawn()?;
        let keycloak =
            Keycloak { issuer: format!("{origin}/realms/corp"), origin, ca: tls.join("ca.crt"), script };
        poll_slowly("Keycloak", WAIT_TIMEOUT * 10, async || {
            keycloak.tokens("master", "admin-cli", "admin").await.map(Some)
        })
        .await?;
        keycloak.administer("", &["--json", &realm(callback).to_string()]).await?;
        Ok(keycloak)
    }

    pub async fn id_token(&self, user: &str) -> Result<String> {
        Ok(self.tokens("corp", "dtkv-cli", user).await?["id_token"]
            .as_str()
            .context("no ID token")?
            .to_owned())
    }

    /// Adds a signing key, and removes the one before.
    pub async fn replace_keys(&self) -> Result<()> {
        let all = self.administer("/corp/components?name=rsa-generated", &[]).await?;
        let old = all[0]["id"].as_str().context("no key")?;
        let new = json!({"name": "next", "providerId": "rsa-generated", "providerType": "org.keycloak.keys.KeyProvider", "config": {"priority": ["200"]}});
        self.administer("/corp/components", &["--json", &new.to_string()]).await?;
        self.administer(&format!("/corp/components/{old}"), &["-X", "DELETE"]).await.map(drop)
    }

    async fn tokens(&self, realm: &str, client: &str, user: &str) -> Result<Value> {
        let form =
            format!("grant_type=password&scope=openid&client_id={client}&username={user}&password={SECRET}");
        self.curl(&format!("/realms/{realm}/protocol/openid-connect/token"), &["--data", &form]).await
    }

    async fn administer(&self, path: &str, options: &[&str]) -> Result<Value> {
        let tokens = self.tokens("master", "admin-cli", "admin").await?;
        let token = tokens["access_token"].as_str().context("no access token")?;
        self.curl(&format!("/admin/realms{path}"), &[&["--oauth2-bearer", token], options].concat()).await
    }

    async fn curl(&self, path: &str, options: &[&str]) -> Result<Value> {
        let mut command = Command::new("curl");
        command
            .args(["-q", "-sS", "--fail-with-body", "-m", "120", "--noproxy", "*", "--cacert"])
            .arg(&self.ca);
        let output = command.args(options).arg(format!("{}{path}", self.origin)).output().await?;
        ensure!(output.status.success(), "{path}: {output:?}");
        Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
    }
}
