//! The options that name credentials for keys.

use clap::Args;

#[derive(Args, Clone, Debug, Default)]
pub struct Login {
    /// Use the certificate or token in this Secret of a DtKvAccess
    #[arg(long, value_name = "NAME")]
    pub secret: Option<String>,
    /// Use short-lived tokens of this ServiceAccount, given as NAME or NAMESPACE/NAME
    #[arg(long, value_name = "NAME", conflicts_with = "secret")]
    pub service_account: Option<String>,
}

impl Login {
    pub fn is_named(&self) -> bool {
        self.secret.is_some() || self.service_account.is_some()
    }
}
