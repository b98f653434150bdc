//! Which log lines are written: the setting `log.level`.

use std::fmt;
use std::str::FromStr;
use tracing::level_filters::{LevelFilter, STATIC_MAX_LEVEL};
use tracing_subscriber::EnvFilter;

/// Names that other programs use for levels.
const SYNONYMS: [(&str, LevelFilter); 8] = [
    ("err", LevelFilter::ERROR),
    ("fatal", LevelFilter::ERROR),
    ("critical", LevelFilter::ERROR),
    ("warning", LevelFilter::WARN),
    ("notice", LevelFilter::INFO),
    ("information", LevelFilter::INFO),
    ("verbose", LevelFilter::DEBUG),
    ("none", LevelFilter::OFF),
];
/// Log targets that may be given alone, without a level.
const TARGETS: [&str; 3] = ["dtkv_node", "dtkv_client", "openraft"];
/// The modules that were part of `dtkv_node` until 0.9.0, and where they are now. Filters may still use the old names.
const MOVED: [(&str, &[&str]); 6] = [
    ("dtkv_node_api::", &["access"]),
    ("dtkv_node_base::", &["config", "memory", "reload", "telemetry"]),
    ("dtkv_node_machine::", &["machine", "session", "tree", "watch"]),
    ("dtkv_node_net::", &["accept", "audit", "tls", "transport"]),
    ("dtkv_node_raft::", &["group", "store"]),
    ("dtkv_node_", &["engine"]),
];

/// A level, or a list of levels for parts of the program.
#[derive(Clone, Debug, PartialEq)]
pub struct LogFilter {
    given: String,
    directives: String,
    is_lowered: bool,
}

impl LogFilter {
    /// The filter as `tracing` reads it, limited to the levels that this build contains.
    pub fn directives(&self) -> &str {
        &self.directives
    }

    /// A warning if this build cannot log at the given level.
    pub fn notice(&self) -> Option<String> {
        let given = &self.given;
        let max = STATIC_MAX_LEVEL;
        self.is_lowered.then(|| {
            format!("log level {given:?}: this build contains no lines below {max}, so it logs as {max}")
        })
    }
}

impl fmt::Display for LogFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.given)
    }
}

impl FromStr for LogFilter {
    type Err = String;

    fn from_str(given: &str) -> Result<LogFilter, String> {
        let parts: Vec<&str> = given.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
        let is_for_all = parts.iter().any(|part| level(part).is_some());
        let mut directives = Vec::new();
        let mut is_lowered = false;
        for part in parts {
            let (target, wanted) = split(part, is_for_all)?;
            let target = current_name(target);
            is_lowered |= wanted.is_some_and(|wanted| wanted > STATIC_MAX_LEVEL);
            let level = wanted.unwrap_or(STATIC_MAX_LEVEL).min(STATIC_MAX_LEVEL);
            directives.push(if target.is_empty() { level.to_string() } else { format!("{target}={level}") });
        }
        if directives.is_empty() {
            directives.push(LevelFilter::INFO.to_string());
        }
        let directives = directives.join(",");
        directives.parse::<EnvFilter>().map_err(|error| format!("is not a log filter: {error}"))?;
        Ok(LogFilter { given: given.to_owned(), directives, is_lowered })
    }
}

/// Splits a directive into its target (empty for all) and its level, if it has one.
fn split(part: &str, is_for_all: bool) -> Result<(&str, Option<LevelFilter>), String> {
    let unknown = |name| {
        format!(
            "expected error, warn, info or off, or a list like \"info,dtkv_node_raft=warn\", found {name:?}"
        )
    };
    match part.rsplit_once('=').filter(|(_, name)| !name.contains(']')) {
        Some((target, "")) => Ok((target, None)),
        Some((target, name)) => level(name).map(|level| (target, Some(level))).ok_or_else(|| unknown(name)),
        None if level(part).is_some() => Ok(("", level(part))),
        // Given alone, a misspelt level would be read as a target and silence everything.
        None if is_for_all || TARGETS.iter().any(|name| part.starts_with(name)) => Ok((part, None)),
        None => Err(unknown(part)),
    }
}

/// The target under which a module logs now.
fn current_name(target: &str) -> String {
    let Some(path) = target.strip_prefix("dtkv_node::") else { return target.to_owned() };
    let module = path.split([':', '[']).next().unwrap_or(path);
    match MOVED.iter().find(|(_, modules)| modules.contains(&module)) {
        Some((prefix, _)) => format!("{prefix}{path}"),
        // The modules of `service` were renamed, so a filter for any of them applies to the whole API crate.
        None if module == "service" => {
            format!("dtkv_node_api{}", path.find('[').map_or("", |span| &path[span..]))
        }
        None => target.to_owned(),
    }
}

fn level(name: &str) -> Option<LevelFilter> {
    let synonym = SYNONYMS.iter().find(|(synonym, _)| synonym.eq_ignore_ascii_case(name));
    synonym.map(|(_, level)| *level).or_else(|| name.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_known_by_every_common_name() {
        for (given, directives) in [
            ("WARNING", "warn"),
            ("Warn", "warn"),
            ("err", "error"),
            ("", "info"),
            ("info, dtkv_node::group=Warning", "info,dtkv_node_raft::group=warn"),
            ("dtkv_node::engine::commit=off", "dtkv_node_engine::commit=off"),
            ("dtkv_node::service=warn,dtkv_node::dev=off", "dtkv_node_api=warn,dtkv_node::dev=off"),
            ("dtkv_node::service::web=off", "dtkv_node_api=off"),
            ("dtkv_node::service::kv[call{id=1}]=warn", "dtkv_node_api[call{id=1}]=warn"),
            ("warn,h2", "warn,h2=info"),
            ("dtkv_node", "dtkv_node=info"),
            ("info,[request{id=1}]=warn", "info,[request{id=1}]=warn"),
        ] {
            let filter: LogFilter = given.parse().expect(given);
            assert_eq!((filter.directives(), filter.notice()), (directives, None), "{given}");
            assert_eq!(filter.to_string(), given);
        }
    }

    /// Earlier releases accepted such levels silently, and an upgrade must not keep a node from starting because of
    /// them.
    #[test]
    fn levels_that_this_build_does_not_have_log_as_the_lowest_one_and_say_so() {
        for (given, directives) in
            [("debug", "info"), ("TRACE", "info"), ("warn,openraft=debug", "warn,openraft=info")]
        {
            let filter: LogFilter = given.parse().expect(given);
            assert_eq!(filter.directives(), directives);
            let notice = filter.notice().expect("a notice");
            assert!(notice.contains(given) && notice.contains("logs as info"), "{notice}");
        }
    }

    #[test]
    fn a_name_that_is_no_level_is_refused() {
        for given in ["loud", "waring", "info,dtkv_node=loud", "dtkv_node::group=7"] {
            let problem = given.parse::<LogFilter>().expect_err(given);
            assert!(problem.contains("expected error, warn, info or off"), "{problem}");
        }
    }
}
