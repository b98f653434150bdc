//! Backward compatibility of the interfaces that users' scripts, manifests and dashboards rely on.
//! `e2e/tests/data/released` has a golden file for each interface, with a line for each released item.
//!
//! Lines are only added, by `e2e/generate --release`. The Rust client has programs instead, in `client/compatibility`.

mod metrics;

pub use metrics::metrics;

use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::path::Path;

/// If this variable is set, new lines are added to the files.
const ADD: &str = "DTKV_ADD_RELEASED";

/// Checks that an interface still has every line that was released. `is_kept` may accept a line that `now` lacks.
///
/// # Errors
/// When a line is missing; the message shows all of them.
pub fn check(interface: &str, now: &BTreeSet<String>, is_kept: impl Fn(&str) -> bool) -> Result<()> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/released");
    let path = directory.join(format!("{interface}.txt"));
    let is_adding = std::env::var_os(ADD).is_some();
    let text = match std::fs::read_to_string(&path) {
        Err(_) if is_adding => String::new(),
        text => text.with_context(|| format!("read {}", path.display()))?,
    };
    let mut lines: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    let missing: Vec<&str> =
        lines.difference(now).map(String::as_str).filter(|line| !is_kept(line)).collect();
    ensure!(
        missing.is_empty(),
        "{interface} was released with these, and users rely on them; keep an old name as an alias of the new one:\n{}",
        missing.join("\n")
    );
    if is_adding {
        lines.extend(now.iter().cloned());
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        std::fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}
