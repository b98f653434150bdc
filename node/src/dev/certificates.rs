//! The certificates of `dtkv-node dev --tls`.

use anyhow::{Context, Result, ensure};
use dtkv_credentials::issue::{Authority, DAY};
use dtkv_credentials::names::{Name, Role};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

pub(super) fn of_node(data: &Path, id: u16) -> PathBuf {
    data.join(format!("tls/n{id}"))
}

/// Creates a CA at the first start, and new certificates at every start. Returns the administrator's directory.
pub(super) fn issue_all(data: &Path, nodes: u16) -> Result<PathBuf> {
    let directory = data.join("tls/ca");
    let now = SystemTime::now();
    if !directory.exists() {
        ensure!(
            !data.join("n1").exists(),
            "{} contains a cluster without TLS: pass another --data for --tls",
            data.display()
        );
        let pair = Authority::create(&uuid::Uuid::new_v4().to_string(), now, DAY * 3_650)?.pair().clone();
        pair.clone().with_ca(&pair.certificate).write(&directory)?;
    }
    let unusable = || format!("cannot use the CA in {}", directory.display());
    let authority = Authority::read(&directory).with_context(unusable)?;
    let cluster = authority.cluster().with_context(unusable)?;
    let issue = |role: Role, hosts: &[String], to: &Path| -> Result<()> {
        let pair = authority.issue(&Name::new(role, &cluster), hosts, now, DAY * 365)?;
        pair.with_ca(&authority.pair().certificate)
            .write(to)
            .with_context(|| format!("cannot write {}", to.display()))
    };
    let hosts = ["localhost", "127.0.0.1"].map(String::from);
    (1..=nodes).try_for_each(|id| issue(Role::Node(id.into()), &hosts, &of_node(data, id)))?;
    let operator = std::path::absolute(data.join("tls/operator"))?;
    issue(Role::Operator, &[], &operator)?;
    Ok(operator)
}
