//! The command line of `dtkv-operator`.

use super::http;
use crate::cluster::build::users::UserIds;
use crate::cluster::execute::failpoint::{self, Failpoints};
use clap::builder::Resettable;
use clap::{Arg, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use jiff::SignedDuration;
use std::fmt;
use std::net::SocketAddr;

const EXAMPLES: &str = "\
The Helm chart sets these options. To run the operator outside, for the cluster of your kubeconfig:
  dtkv-operator run --namespace shop --lease-namespace shop
All namespaces (needs a ClusterRole), with your own node image:
  dtkv-operator run --all-namespaces --lease-namespace dtkv --node-image registry.example/dtkv/node

To see what the operator does: `kubectl describe dtkv NAME` (events and conditions), its log (one line
for each step) and /metrics.";

/// The Kubernetes operator of DtKV. It creates, scales, repairs and upgrades the clusters that DtKvCluster objects
/// describe.
#[derive(Parser, Debug)]
#[command(name = "dtkv-operator", version, after_help = EXAMPLES, arg_required_else_help = true)]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

impl Cli {
    /// Parses the command line and the environment. Exits if they are invalid.
    pub fn read() -> Cli {
        let grammar = Cli::command().mut_subcommands(|command| command.mut_args(without_empty_variable));
        Cli::from_arg_matches(&grammar.get_matches()).unwrap_or_else(|error| error.exit())
    }
}

/// Treats an empty variable as unset, because pod templates produce empty ones.
fn without_empty_variable(arg: Arg) -> Arg {
    let is_empty = arg.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty());
    if is_empty { arg.env(Resettable::Reset) } else { arg }
}

/// The subcommands.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// Run the operator until SIGTERM or SIGINT
    ///
    /// It finds the API server through the pod's service account, or else through KUBECONFIG or ~/.kube/config. Of
    /// several processes with the same Lease, one works and the others are on standby.
    Run(RunArgs),
}

/// Options of `run`.
#[derive(Args, Debug, Default)]
pub struct RunArgs {
    /// Namespace to manage; repeat it or separate several with commas.
    #[arg(
        short,
        long = "namespace",
        value_name = "NS",
        env = "DTKV_OPERATOR_NAMESPACES",
        value_delimiter = ','
    )]
    namespaces: Vec<String>,
    /// Manage all namespaces.
    #[arg(long, env = "DTKV_OPERATOR_ALL_NAMESPACES")]
    all_namespaces: bool,
    /// Namespace of the Lease that elects one of several operators.
    #[arg(long, value_name = "NS", env = "POD_NAMESPACE")]
    lease_namespace: Option<String>,
    /// Name of the Lease. Operators that manage the same namespaces must share it.
    #[arg(long, value_name = "NAME", default_value = "dtkv-operator", env = "DTKV_OPERATOR_LEASE_NAME")]
    lease_name: String,
    /// Name of this process in events and, with a random suffix, in the Lease.
    #[arg(long, value_name = "NAME", default_value = "dtkv-operator", env = "POD_NAME")]
    identity: String,
    /// Address for /metrics, /healthz and /readyz. Defaults to all addresses of the Kubernetes cluster's IP family.
    #[arg(long, value_name = "IP:PORT", default_value = http::any_address(), env = "DTKV_OPERATOR_HTTP")]
    http: String,
    /// Image of store nodes, without a tag: `spec.version` of each cluster is the tag. `spec.image` of a cluster
    /// overrides it.
    #[arg(long, value_name = "REPO", default_value = "dtkv/node", env = "DTKV_OPERATOR_NODE_IMAGE")]
    node_image: String,
    /// User and group ids of store pods: "fixed" (65532), "assigned" (by the Kubernetes cluster, which must do so for
    /// every pod), or "auto".
    ///
    /// "auto" is "assigned" on OpenShift and "fixed" elsewhere. On OpenShift, clusters with pods that already run as
    /// 65532 keep that id; "assigned" changes them as well, when their pods are next created. The files of their
    /// volumes then pass to the assigned group, which needs a storage driver that supports fsGroup.
    #[arg(long, value_name = "IDS", default_value = "auto", env = "DTKV_OPERATOR_USER_IDS")]
    user_ids: String,
    /// Clusters to reconcile at the same time, per namespace.
    #[arg(long, value_name = "N", default_value = "16", env = "DTKV_OPERATOR_CONCURRENCY")]
    concurrency: String,
    /// Time that clients get to load a new CA before it signs, and new certificates or tokens before the old ones are
    /// refused: 90s, 30m, 24h.
    #[arg(long, value_name = "TIME", default_value = "24h", env = "DTKV_OPERATOR_CA_OVERLAP")]
    ca_overlap: String,
    /// DNS domain of the Kubernetes cluster, for the names in certificates. Defaults to that of the operator's pod.
    #[arg(long, value_name = "DOMAIN", env = "DTKV_OPERATOR_CLUSTER_DOMAIN")]
    cluster_domain: Option<String>,
    /// For tests: the longest time to wait for a problem to pass by itself.
    #[arg(long, value_name = "SECONDS", hide = true)]
    grace_limit: Option<u64>,
    /// Log level: error, warn, info, or a list like "info,kube=debug".
    #[arg(long, value_name = "FILTER", default_value = "info", env = "DTKV_OPERATOR_LOG_LEVEL")]
    log_level: String,
    /// Log format: text or json.
    #[arg(long, value_name = "FORMAT", default_value = "text", env = "DTKV_OPERATOR_LOG_FORMAT")]
    log_format: String,
}

/// Namespaces to manage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Namespaces {
    /// Every namespace of the Kubernetes cluster.
    All,
    /// Only these, sorted.
    Named(Vec<String>),
}

/// The checked options of `run`.
#[derive(Debug)]
pub struct Options {
    /// Namespaces to manage.
    pub namespaces: Namespaces,
    /// Namespace of the Lease.
    pub lease_namespace: String,
    /// Name of the Lease.
    pub lease_name: String,
    /// Name of this process, for the Lease and events.
    pub identity: String,
    /// Address for metrics and probes.
    pub http: SocketAddr,
    /// Image of store nodes, without a tag.
    pub node_image: String,
    /// User ids of store pods.
    pub user_ids: UserIds,
    /// Clusters to reconcile at the same time, per namespace.
    pub concurrency: u16,
    /// Seconds that clients get for each step when a CA or a static token is replaced.
    pub ca_overlap: u64,
    /// The DNS domain of the Kubernetes cluster, if it is given.
    pub cluster_domain: Option<String>,
    /// The longest grace period in seconds, in tests.
    pub grace_limit: Option<u64>,
    /// Log filter.
    pub log_level: String,
    /// Whether to log JSON.
    pub is_log_json: bool,
    /// Where the process aborts, in tests.
    pub failpoints: Failpoints,
}

/// All errors in the options.
#[derive(Debug, PartialEq, Eq)]
pub struct OptionErrors(Vec<String>);

impl fmt::Display for OptionErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let n = self.0.len();
        write!(f, "{n} invalid option{}:", if n == 1 { "" } else { "s" })?;
        self.0.iter().try_for_each(|error| write!(f, "\n  {error}"))
    }
}

impl std::error::Error for OptionErrors {}

impl RunArgs {
    /// Validates the options, and reports all errors together. `die_at` is the value of [`failpoint::VARIABLE`].
    pub fn check(self, die_at: &str) -> Result<Options, OptionErrors> {
        let mut errors = Vec::new();
        let namespaces = self.check_namespaces(&mut errors);
        let lease_namespace = self.lease_namespace.clone().unwrap_or_default();
        if lease_namespace.is_empty() {
            errors.push("--lease-namespace (POD_NAMESPACE) is required: the namespace of the Lease, usually the operator's own".to_owned());
        } else {
            name(&mut errors, "--lease-namespace", &lease_namespace);
        }
        name(&mut errors, "--lease-name", &self.lease_name);
        let http = value(&mut errors, "--http", &self.http, "IP:PORT, like 0.0.0.0:8080");
        let concurrency: Option<u16> =
            value(&mut errors, "--concurrency", &self.concurrency, "a number from 1 to 1000");
        if concurrency.is_some_and(|n| !(1..=1_000).contains(&n)) {
            errors.push("--concurrency must be 1 to 1000".to_owned());
        }
        let user_ids = value(&mut errors, "--user-ids", &self.user_ids, "auto, fixed or assigned");
        let ca_overlap: Option<SignedDuration> =
            value(&mut errors, "--ca-overlap", &self.ca_overlap, "a time like 90s, 30m or 24h");
        if ca_overlap.is_some_and(|time| time.is_negative()) {
            errors.push("--ca-overlap must not be negative".to_owned());
        }
        if let Some(domain) =
            self.cluster_domain.as_ref().filter(|it| !it.split('.').all(dtkv_credentials::names::is_label))
        {
            errors.push(format!(
                "--cluster-domain {domain:?}: expected a DNS name in lower case, like cluster.local"
            ));
        }
        if self.log_level.parse::<tracing_subscriber::EnvFilter>().is_err() {
            errors.push(format!(
                "--log-level {:?}: expected a log filter, like info or info,kube=debug",
                self.log_level
            ));
        }
        if !matches!(self.log_format.as_str(), "text" | "json") {
            errors.push(format!("--log-format {:?}: expected text or json", self.log_format));
        }
        if let Some(problem) = image_error(&self.node_image) {
            errors.push(format!("--node-image {:?}: {problem}", self.node_image));
        }
        let failpoints =
            Failpoints::parse(die_at).map_err(|problem| errors.push(problem)).unwrap_or_default();
        match (http, concurrency, user_ids) {
            (Some(http), Some(concurrency), Some(user_ids)) if errors.is_empty() => Ok(Options {
                namespaces,
                lease_namespace,
                lease_name: self.lease_name,
                identity: self.identity,
                http,
                node_image: self.node_image,
                user_ids,
                concurrency,
                ca_overlap: ca_overlap.unwrap_or_default().unsigned_abs().as_secs(),
                cluster_domain: self.cluster_domain,
                grace_limit: self.grace_limit,
                log_level: self.log_level,
                is_log_json: self.log_format == "json",
                failpoints,
            }),
            _ => Err(OptionErrors(errors)),
        }
    }

    fn check_namespaces(&self, errors: &mut Vec<String>) -> Namespaces {
        let mut named: Vec<String> = self.namespaces.iter().map(|ns| ns.trim().to_owned()).collect();
        named.retain(|namespace| !namespace.is_empty());
        named.sort();
        named.dedup();
        match (self.all_namespaces, named.is_empty()) {
            (true, false) => errors.push("--all-namespaces and --namespace cannot be combined".to_owned()),
            (false, true) => errors
                .push("--namespace (DTKV_OPERATOR_NAMESPACES) or --all-namespaces is required".to_owned()),
            _ => {}
        }
        for namespace in &named {
            name(errors, "--namespace", namespace);
        }
        if self.all_namespaces { Namespaces::All } else { Namespaces::Named(named) }
    }
}

fn value<T: std::str::FromStr>(
    errors: &mut Vec<String>,
    option: &str,
    text: &str,
    expected: &str,
) -> Option<T> {
    let value = text.parse().ok();
    if value.is_none() {
        errors.push(format!("{option} {text:?}: expected {expected}"));
    }
    value
}

fn name(errors: &mut Vec<String>, option: &str, text: &str) {
    let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    let is_name =
        text.len() <= 63 && text.chars().all(fits) && ends(text.chars().next()) && ends(text.chars().last());
    if !is_name {
        errors.push(format!(
            "{option} {text:?}: expected at most 63 lower case letters, digits and '-', with a letter or digit at both ends"
        ));
    }
}

fn image_error(image: &str) -> Option<&'static str> {
    let last = image.rsplit('/').next().unwrap_or_default();
    if image.is_empty() || last.is_empty() || image.contains(char::is_whitespace) {
        Some("expected an image without a tag, like registry.example/dtkv/node")
    } else if last.contains(':') || image.contains('@') {
        Some("must not have a tag or digest: the version of each cluster is the tag")
    } else {
        None
    }
}

/// The value of [`failpoint::VARIABLE`].
pub fn die_at() -> String {
    std::env::var(failpoint::VARIABLE).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    fn parse(args: &[&str]) -> RunArgs {
        let all = ["dtkv-operator", "run"].iter().chain(args);
        match Cli::try_parse_from(all).expect("is parsed").command {
            Command::Run(args) => args,
        }
    }

    fn errors(args: &[&str], die_at: &str) -> String {
        parse(args).check(die_at).expect_err("must be refused").to_string()
    }

    #[test]
    fn the_shortest_command_line_is_enough() {
        let options =
            parse(&["--namespace", "b,a", "-n", "a", "--lease-namespace", "ops"]).check("").expect("valid");
        assert_eq!(options.namespaces, Namespaces::Named(vec!["a".to_owned(), "b".to_owned()]));
        assert_eq!(options.lease_namespace, "ops");
        assert_eq!(options.http, SocketAddr::from(([0, 0, 0, 0], 8080)));
        assert_eq!(options.user_ids, UserIds::Auto);
        assert_eq!((options.ca_overlap, options.grace_limit), (86_400, None));
    }

    #[test]
    fn all_mistakes_are_reported_together() {
        let args = [
            "--namespace=Shop",
            "--all-namespaces",
            "--lease-name=-x",
            "--http=8080",
            "--concurrency=0",
            "--log-level=a=b=c",
            "--log-format=xml",
            "--node-image=r/node:1",
            "--user-ids=mine",
            "--ca-overlap=24",
        ];
        let text = errors(&args, "x:0");
        for expected in [
            "cannot be combined",
            "--namespace \"Shop\"",
            "--lease-namespace",
            "--lease-name \"-x\"",
            "--http \"8080\"",
            "--concurrency",
            "--log-level",
            "--log-format",
            "--node-image",
            "--user-ids \"mine\": expected auto, fixed or assigned",
            "--ca-overlap \"24\"",
            "DTKV_OPERATOR_DIE_AT",
        ] {
            assert!(text.contains(expected), "no {expected:?} in\n{text}");
        }
    }

    #[test]
    fn no_namespace_at_all_is_refused() {
        assert!(errors(&["--lease-namespace=a"], "").contains("--all-namespaces"));
    }

    #[test]
    fn help_is_complete() {
        Cli::command().debug_assert();
        let help = Cli::command().render_long_help().to_string();
        assert!(help.contains("kubectl describe dtkv"), "{help}");
    }
}
