//! `backup restore` and `backup finish-restore`.

use super::report::{about, groups_and};
use super::{Run, interrupted};
use crate::args::{FinishRestoreArgs, RestoreArgs};
use crate::commands::admin::admin_for_changes;
use crate::output::{count, nodes};
use dtkv_backup::Backup;
use dtkv_backup::restore::{
    self, Finish, Growth, NodesNeeded, Options, Outcome, Parts, RestoreStatus, Voters,
};
use dtkv_cli::error::CommandError;
use dtkv_cli::report::Confirmation;
use dtkv_client::keyspace::check_name;
use serde_json::json;

/// If this variable and the next are both set, a full restore first checks that the cluster is large enough. They are
/// not flags, because the operator sets them, and earlier releases would refuse unknown flags.
const REPLICAS_VARIABLE: &str = "DTKV_RESTORE_REPLICAS";
const NODES_MAX_VARIABLE: &str = "DTKV_RESTORE_NODES_MAX";

impl Run<'_> {
    pub(super) async fn restore(&self, args: &RestoreArgs) -> Result<Confirmation, CommandError> {
        let options = options(args)?;
        let context = self.connect().await?;
        let admin = admin_for_changes(&context);
        let backup = self.open(&args.url, Some((&admin, &options))).await?;
        args.group_count.map_or(Ok(()), |count| check_group_count(&backup, count))?;
        if let Some(growth) = self.growth()?
            && options.is_whole()
            && let Some(needed) = restore::nodes_needed(&admin, &backup.manifest, growth).await?
        {
            return Ok(too_few_nodes(needed));
        }
        let restored = restore::restore(&context.client, &admin, &backup, &options, self.progress).await;
        let outcome = restored
            .map_err(|error| interrupted(error, "Some groups may have been restored", self.progress))?;
        Ok(restored_report(&backup, &outcome))
    }

    fn growth(&self) -> Result<Option<Growth>, CommandError> {
        let number = |name: &str| {
            let wrong = || CommandError::usage(format!("{name} must be a number from 1"));
            let parse = |text: &String| text.parse::<usize>().ok().filter(|it| *it > 0).ok_or_else(wrong);
            self.access.variables.get(name).map(parse).transpose()
        };
        let both = number(REPLICAS_VARIABLE)?.zip(number(NODES_MAX_VARIABLE)?);
        Ok(both.map(|(replicas, nodes_max)| Growth { replicas, nodes_max }))
    }

    pub(super) async fn finish_restore(
        &self,
        args: &FinishRestoreArgs,
    ) -> Result<Confirmation, CommandError> {
        let without = Parts {
            groups: args.without_groups.iter().copied().collect(),
            keyspaces: args.without_keyspaces.iter().cloned().collect(),
        };
        let options = Finish {
            without,
            lost: args.lost.iter().copied().collect(),
            given_up: args.give_up.clone(),
            is_copy: args.copy,
        };
        let finished =
            restore::finish(&admin_for_changes(&self.connect().await?), &options, self.progress).await;
        let replaced = finished
            .map_err(|error| interrupted(error, "The restore may have ended on some nodes", self.progress))?;
        let mut lines = vec!["no restore is unfinished".to_owned()];
        lines.extend((!args.lost.is_empty()).then(|| format!("removed for good: {}", nodes(&args.lost))));
        lines.extend(replaced.as_deref().map(taken_over));
        Ok(Confirmation::new(lines.join("\n"), json!({ "finished": true, "replaced": replaced })))
    }
}

fn options(args: &RestoreArgs) -> Result<Options, CommandError> {
    let (new_id, new_name) = match (&args.new_name, &args.groups[..], &args.keyspaces[..]) {
        (None, ..) => (None, None),
        (Some(id), [_], _) => {
            let wrong = || CommandError::usage(format!("--as needs a number from 1 for a group, not {id:?}"));
            (Some(id.parse().ok().filter(|id| *id > 0).ok_or_else(wrong)?), None)
        }
        (Some(name), [], [old]) => {
            check_name(name).map_err(CommandError::usage)?;
            (None, Some(name.clone()).filter(|name| name != old))
        }
        _ => {
            return Err(CommandError::usage(
                "--as needs exactly one group or keyspace; name it with -g or -K",
            ));
        }
    };
    Ok(Options {
        groups: args.groups.iter().map(|id| (*id, new_id.unwrap_or(*id))).collect(),
        keyspaces: args.keyspaces.iter().cloned().collect(),
        new_name,
        nodes: args.nodes.iter().copied().collect(),
        replicas: args.replicas.map(usize::from),
        seeds_only: args.seeds_only,
        lost: args.lost.iter().copied().collect(),
        given_up: args.give_up.clone(),
        is_copy: args.copy,
    })
}

fn check_group_count(backup: &Backup, most: u32) -> Result<(), CommandError> {
    let groups = &backup.manifest.groups;
    if backup.manifest.has_all_groups()
        && groups.iter().map(|group| group.id).eq((1..=most).take(groups.len()))
    {
        return Ok(());
    }
    Err(CommandError::refused(format!(
        "{} has {} up to g{}, but a cluster of {most} needs a whole backup with at most that many, from g1 on \
         without a gap",
        backup.location,
        count(groups.len(), "group"),
        groups.last().map_or(0, |group| group.id)
    )))
}

/// Reports that the cluster is too small. This is a success, because after a failure the kubelet would restart the
/// command while the nodes are being added.
fn too_few_nodes(needed: NodesNeeded) -> Confirmation {
    let NodesNeeded { least, wanted } = needed;
    Confirmation::new(
        format!("the backup needs at least {least} nodes, and {wanted} to leave room; nothing was restored"),
        json!({ "nodes_needed": needed }),
    )
}

fn restored_report(backup: &Backup, outcome: &Outcome) -> Confirmation {
    let Outcome { groups, shards, earlier, voters, nodes: eligible_nodes, leaves_voters, standing } = outcome;
    let mut lines =
        vec![format!("{} restored from {}", groups_and(*groups, *shards, "shard"), backup.location)];
    if *earlier > 0 {
        lines
            .push(format!("{} left unchanged, restored from it by an earlier run", count(*earlier, "group")));
    }
    lines.extend(voters.iter().map(|Voters { groups, voters, wanted }| {
        let has =
            if voters < wanted { format!("{voters} of {wanted} voters") } else { count(*voters, "voter") };
        format!("{} with {has}", count(*groups, "group"))
    }));
    if voters.iter().any(|it| it.voters < it.wanted) {
        lines.push(if *leaves_voters {
            "an operator adds the other voters; without one, repeat this without --seeds-only".to_owned()
        } else {
            format!(
                "there are too few nodes ({}). Add more with dtkv cluster add-nodes, and repeat this with the URL above",
                nodes(eligible_nodes)
            )
        });
    }
    let (replaced, lacking) = match standing {
        RestoreStatus::Finished(replaced) => (replaced.as_deref(), None),
        RestoreStatus::Unfinished(lacking) => (None, Some(lacking)),
    };
    if !backup.manifest.missing.is_empty() {
        lines.push(format!(
            "the backup lacks {}; an older one may have that",
            backup.manifest.missing_names()
        ));
    }
    lines.extend(replaced.map(taken_over));
    lines.extend(lacking.map(unfinished));
    let fields = [
        ("restored", json!(groups)),
        ("restored_shards", json!(shards)),
        ("restored_earlier", json!(earlier)),
        ("voters", json!(voters)),
        ("finished", json!(lacking.is_none())),
        ("lacking", json!(lacking)),
        ("replaced", json!(replaced)),
    ];
    about(backup, &lines.join("\n"), fields)
}

fn taken_over(cluster_id: &str) -> String {
    format!("this cluster now serves the clients of cluster {cluster_id}")
}

fn unfinished(lacking: &Parts) -> String {
    let next = if lacking.is_empty() {
        "When you have restored all parts, run dtkv backup finish-restore".to_owned()
    } else {
        format!("The cluster lacks {lacking}; restore that, or see dtkv backup finish-restore --help")
    };
    format!(
        "the restore is not finished, so whole backups are refused, and any clients of a lost cluster wait. {next}"
    )
}
