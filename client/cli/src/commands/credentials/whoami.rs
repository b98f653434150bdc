//! `dtkv whoami`: the caller's identity and rights, as a node sees them.

use crate::context::Context;
use crate::output::{self, Report};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use futures::future::select_ok;
use serde::Serialize;

#[derive(Serialize)]
struct Caller {
    identity: String,
    /// Of the token or certificate; empty if the node reports none.
    fingerprint: String,
    mode: String,
    rules: Vec<String>,
    may_operate: bool,
    owner_prefix: String,
    /// When the credentials expire, or 0 for never.
    not_after_ms: u64,
}

impl Report for Caller {
    fn text(&self) -> String {
        let open = if self.mode == "enforce" { "" } else { " (everybody may read and write)" };
        let mut rows = vec![("identity", self.identity.clone()), ("access", format!("{}{open}", self.mode))];
        rows.extend(self.rules.iter().map(|rule| ("rule", rule.clone())));
        let has_rule = self.rules.iter().any(|rule| rule.split([' ', ',']).any(|word| word == "operate"));
        let may_operate = if self.may_operate {
            if self.mode == "enforce" && !has_rule {
                "only from the node's own machine or pod, as in this call"
            } else {
                "yes"
            }
        } else {
            "no"
        };
        rows.push(("may operate", may_operate.to_owned()));
        if !self.owner_prefix.is_empty() {
            rows.push(("owner prefix", self.owner_prefix.clone()));
        }
        if !self.fingerprint.is_empty() {
            rows.push(("fingerprint", self.fingerprint.clone()));
        }
        if self.not_after_ms != 0 {
            rows.push(("expires", output::time(self.not_after_ms)));
        }
        output::pairs(&rows)
    }
}

pub async fn run(context: &Context) -> Result<Exit, CommandError> {
    let nodes = context.settings.endpoints.iter().map(|endpoint| context.admin().node(endpoint.as_str()));
    let (first, _) = select_ok(nodes.map(|node| Box::pin(async move { node.who_am_i().await }))).await?;
    context.print(&Caller {
        identity: first.identity,
        fingerprint: first.fingerprint,
        mode: first.mode,
        rules: first.rules,
        may_operate: first.may_operate,
        owner_prefix: output::hex(&first.owner_prefix),
        not_after_ms: first.not_after.saturating_mul(1000),
    })?;
    Ok(Exit::Done)
}
