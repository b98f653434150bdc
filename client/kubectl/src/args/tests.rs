use super::*;
use clap::CommandFactory;

fn parse(line: &str) -> Result<Cli, clap::Error> {
    Cli::try_parse_from(std::iter::once("kubectl-dtkv").chain(line.split_whitespace()))
}

/// Clap's own check is disabled in release builds.
#[test]
fn no_two_arguments_of_a_command_share_a_name() {
    fn check(command: &clap::Command) {
        let mut seen = std::collections::BTreeSet::new();
        for argument in command.get_arguments() {
            let short = argument.get_short().map(|short| format!("-{short}"));
            let long = argument.get_long().map(|long| format!("--{long}"));
            for name in [Some(argument.get_id().to_string()), short, long].into_iter().flatten() {
                assert!(seen.insert(name.clone()), "{name} of {} exists twice", command.get_name());
            }
        }
        command.get_subcommands().for_each(check);
    }
    let mut command = Cli::command();
    command.build();
    check(&command);
}

#[test]
fn the_cluster_can_be_named_beside_nodes_and_groups() {
    for line in
        ["drain 3 -c orders", "undrain 3 --cluster orders", "transfer 7 2 -c orders", "move 7 1 4 -c orders"]
    {
        let cluster = match parse(line).expect("valid").command {
            Command::Drain(args) => args.node.cluster,
            Command::Undrain { node } => node.cluster,
            Command::Transfer { cluster, .. } => cluster,
            Command::Move(args) => args.cluster,
            _ => panic!("another command"),
        };
        assert_eq!(cluster.name.as_deref(), Some("orders"), "{line}");
    }
}

#[test]
fn global_options_are_accepted_before_and_after_the_command() {
    for line in ["-n shop --context prod -o json nodes orders", "nodes orders -o json --context prod -n shop"]
    {
        let cli = parse(line).expect("valid");
        assert_eq!(cli.global.namespace.as_deref(), Some("shop"));
        assert_eq!((cli.global.context.as_deref(), cli.global.output), (Some("prod"), Layout::Json));
        let Command::Nodes(scope) = cli.command else { panic!("another command") };
        assert_eq!(scope.cluster.name.as_deref(), Some("orders"));
    }
}

#[test]
fn nodes_are_named_in_three_ways() {
    let node = |text: &str| text.parse::<NodeName>();
    for text in ["3", "n3", "orders-3"] {
        assert_eq!(node(text).expect("a node").id_in("orders"), Some(3), "{text}");
    }
    assert_eq!(node("my-orders-3").expect("a node").cluster(), Some("my-orders"));
    assert_eq!(node("users-3").expect("a node").id_in("orders"), None);
    for text in ["", "0", "orders", "orders-", "orders-x", "-"] {
        assert!(node(text).expect_err("no node").contains("orders-3"), "{text}");
    }
}

#[test]
fn words_after_two_dashes_are_the_command_to_run() {
    let cli = parse("connect orders -- dtkv -o json ls").expect("valid");
    let Command::Connect { cluster, command, .. } = cli.command else { panic!("another command") };
    assert_eq!(cluster.name.as_deref(), Some("orders"));
    assert_eq!(command, ["dtkv", "-o", "json", "ls"]);
    assert_eq!(cli.global.output, Layout::Table);
}

#[test]
fn times_need_a_unit() {
    assert_eq!(parse_duration("1.5m"), Ok(Duration::from_secs(90)));
    assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
    assert_eq!(parse_duration("+5s"), Ok(Duration::from_secs(5)));
    assert_eq!(parse_duration("2w"), parse_duration("14d"));
    for text in ["", "5", "s", "5y", "-1s", "1.2.3s"] {
        assert!(parse_duration(text).is_err(), "{text}");
    }
}

#[test]
fn every_command_has_examples() {
    fn check(command: &clap::Command) {
        for sub in command.get_subcommands().filter(|sub| sub.get_name() != "help") {
            let help = sub.get_after_help().map(ToString::to_string).unwrap_or_default();
            let is_leaf = sub.get_subcommands().next().is_none();
            assert!(!is_leaf || help.contains("Examples:"), "{} has no examples", sub.get_name());
            check(sub);
        }
    }
    check(&Cli::command());
}

#[test]
fn all_namespaces_are_chosen_as_in_kubectl() {
    for line in ["status -A", "nodes --all-namespaces", "volumes -A", "volumes"] {
        let all = match parse(line).expect("valid").command {
            Command::Status { scope, .. } | Command::Nodes(scope) => scope.all_namespaces,
            Command::Volumes(args) => args.all_namespaces && args.command.is_none(),
            _ => panic!("another command"),
        };
        assert_eq!(all, line != "volumes", "{line}");
    }
    for line in ["status orders -A", "volumes delete", "volumes -A delete data-orders-1"] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn rebalances_name_their_nodes() {
    let cli =
        parse("rebalance create spread -c orders --mode remove-nodes --nodes 4,orders-5").expect("valid");
    let Command::Rebalance(RebalanceCommand::Create { name, nodes, mode, .. }) = cli.command else {
        panic!("another command")
    };
    assert_eq!((name.as_deref(), mode), (Some("spread"), Mode::RemoveNodes));
    let ids: Vec<Option<u64>> = nodes.iter().map(|node| node.id_in("orders")).collect();
    assert_eq!(ids, [Some(4), Some(5)]);
}
