//! The dependencies that cargo cannot see: tests that start programs, and tests that read files of the repository.

use super::Check;
use Effect::{Everything, Tests};

/// What a change selects.
#[derive(Clone, Copy, Debug)]
pub enum Effect {
    /// The tests whose full name has this prefix.
    Tests(&'static str),
    /// A step beside the tests.
    Check(Check),
    /// All tests and checks.
    Everything,
}

/// The tests on clusters of store nodes.
pub const CLUSTERS: &str = "dtkv-e2e cluster::";
/// The tests that need the libraries for Go, Python and Java.
pub const LIBRARIES: &str = "dtkv-e2e cluster::languages::";
/// The tests on Kubernetes.
pub const KUBERNETES: &str = "dtkv-e2e kubernetes::";
/// The smoke test on Kubernetes: Helm installs the operator, which creates nodes and then restarts each.
pub const SMOKE: &str = "dtkv-e2e kubernetes::operator_rollout::a_changed_setting_rolls_through_all_nodes";
/// The tests of pages follow links, which can lead to any file.
pub const ALWAYS: Effect = Tests("dtkv-e2e docs::");

const RELEASED: Effect = Tests("dtkv-e2e released::");
const RELEASED_OUTPUT: Effect = Tests("dtkv-e2e cluster::released::");
const MANIFESTS: Effect = Tests("dtkv-crds manifests::");
const OPERATOR_METRICS: Effect = Tests("dtkv-operator metrics::");
const TOUR: Effect = Tests("dtkv-e2e cluster::commands::tour::");
const HTTP: Effect = Tests("dtkv-e2e cluster::http::");
const NGINX: Effect = Tests("dtkv-e2e cluster::commands::nginx::");
const BROWSER: Effect = Tests("dtkv-e2e cluster::console::");

/// Names or patterns, and what each of them selects.
pub type Rule = (&'static [&'static str], &'static [Effect]);

/// By the packages that cargo builds again.
pub const BY_PACKAGE: &[Rule] = &[
    (&["dtkv-node", "dtkv"], &[Tests(CLUSTERS)]),
    (&["dtkv-node", "dtkv", "dtkv-operator", "kubectl-dtkv"], &[RELEASED, RELEASED_OUTPUT, Tests(SMOKE)]),
    (&["dtkv-e2e"], &[Tests(SMOKE)]),
    (&["dtkv-examples"], &[Tests(LIBRARIES)]),
    // The tests of the charts search these sources for the metrics that alerts name.
    (&["dtkv-node", "dtkv-operator"], &[MANIFESTS]),
    (&["dtkv-simulation"], &[Effect::Check(Check::Simulation)]),
];

/// By path. A pattern is a file, a directory with a slash at its end, or `*` and a suffix. All rules that match apply.
pub const BY_PATH: &[Rule] = &[
    // Cargo unifies features across the workspace, and the runner starts every test.
    (&["*Cargo.toml", "e2e/runner/src/"], &[Everything]),
    // The checks of every run cover these paths, or else only `--long` does.
    (&["*.md", "client/docs/", "node/docs/", "operator/docs/"], &[]),
    (&[".github/", ".deny.toml", "e2e/measure/", "e2e/packaging/"], &[]),
    (&["e2e/site", "e2e/docs/site/", "e2e/tools/mdbook.sh"], &[]),
    (&["e2e/generate", "e2e/packages", "e2e/release", "e2e/simulate", "e2e/up", "e2e/upgrades"], &[]),
    // Kubernetes.
    (&["operator/src/", "operator/decide/src/", "client/kubectl/src/"], &[Tests(KUBERNETES)]),
    (&["client/planner/src/", "client/contract/proto/"], &[Tests(KUBERNETES)]),
    (&["charts/", "crds/"], &[Tests(KUBERNETES), MANIFESTS, RELEASED]),
    (&["e2e/kubernetes/", "e2e/src/kubernetes/", "e2e/src/kubernetes.rs"], &[Tests(KUBERNETES)]),
    (&["e2e/src/bin/", "e2e/src/programs/", "e2e/src/sample/", "e2e/src/sample.rs"], &[Tests(KUBERNETES)]),
    (&["e2e/kubernetes/kstatus/"], &[MANIFESTS]),
    (&["e2e/image/"], &[Tests(KUBERNETES), Tests("dtkv-image ")]),
    // The libraries.
    (&["client/go/", "client/java/", "client/python/"], &[Tests(LIBRARIES)]),
    (&["client/examples/go/", "client/examples/java/", "client/examples/python/"], &[Tests(LIBRARIES)]),
    (&["client/contract/tests/names.tsv"], &[Tests(LIBRARIES), Tests("dtkv-transfer ")]),
    // The console.
    (&["node/api/console/"], &[Effect::Check(Check::Console), BROWSER]),
    (
        &["node/api/console/src/", "node/api/console/dist/"],
        &[Tests("dtkv-node-api "), HTTP, Tests("dtkv-e2e cluster::commands::console::")],
    ),
    (&["node/api/console/dist/components.json"], &[Tests("dtkv-image ")]),
    // Pages and examples that tests run or compare.
    (&["README.md"], &[TOUR, Tests("dtkv-e2e kubernetes::operator_security::")]),
    (&["client/docs/command-line.md", "client/docs/groups.md", "client/docs/http.md"], &[TOUR]),
    (&["client/docs/http.md", "client/docs/nodejs.md", "client/docs/proxies.md"], &[HTTP]),
    (&["client/docs/proxies.md"], &[Tests("dtkv-e2e cluster::languages::proxies::")]),
    (&["client/examples/nodejs/"], &[HTTP, Effect::Check(Check::Console)]),
    (&["client/docs/git-to-nginx.md", "client/examples/programs/"], &[NGINX]),
    (&["client/docs/run-and-render.md"], &[Tests("dtkv-e2e cluster::commands::following::")]),
    (&["client/docs/from-etcd-and-consul.md"], &[Tests("dtkv-e2e cluster::commands::moving_in::")]),
    (&["node/docs/mirror.md"], &[Tests("dtkv-e2e cluster::mirror::safety::")]),
    (&["node/docs/recovery.md"], &[Tests("dtkv-e2e cluster::backups::object_store::")]),
    (&["node/docs/reference/metrics.md"], &[RELEASED_OUTPUT]),
    (&["operator/docs/reference/metrics.md"], &[OPERATOR_METRICS]),
    (&["operator/docs/backup.md"], &[Tests("dtkv-e2e kubernetes::operator_disasters::")]),
    (
        &["operator/docs/backup.md", "operator/docs/install.md"],
        &[Tests("dtkv-e2e kubernetes::operator_security::")],
    ),
    (&["operator/docs/gitops.md", "operator/docs/install.md", "operator/tests/golden/"], &[MANIFESTS]),
    (&["e2e/docs/tests.md"], &[Tests("dtkv-test-runner script::")]),
    // The lists of released interfaces.
    (&["e2e/tests/data/released/"], &[OPERATOR_METRICS, Tests(KUBERNETES)]),
];

/// The effects of rebuilding a package.
pub fn for_rebuilt(package: &str) -> impl Iterator<Item = Effect> {
    let rules = BY_PACKAGE.iter().filter(move |(names, _)| names.contains(&package));
    rules.flat_map(|(_, effects)| effects.iter().copied())
}

/// The effects of a changed path, or none if no rule knows the path.
pub fn for_path(path: &str) -> Option<Vec<Effect>> {
    let applies = |(patterns, _): &&Rule| patterns.iter().any(|pattern| matches(pattern, path));
    let effects: Vec<&[Effect]> = BY_PATH.iter().filter(applies).map(|(_, effects)| *effects).collect();
    (!effects.is_empty()).then(|| effects.concat())
}

fn matches(pattern: &str, path: &str) -> bool {
    match pattern.strip_prefix('*') {
        Some(suffix) => path.ends_with(suffix),
        None if pattern.ends_with('/') => path.starts_with(pattern),
        None => path == pattern,
    }
}
