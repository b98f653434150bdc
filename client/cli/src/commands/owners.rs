//! The commands for what a client owns: ttl, keep-alive, owned and drop-owner.

use crate::args::{KeepAliveArgs, OwnedArgs, Owner, Partition, TtlArgs};
use crate::context::Context;
use crate::output::keys::{Done, Listing};
use crate::output::{self, Report, count};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::v1::Code;
use dtkv_client::{Group, ListOptions, Owned};
use serde::Serialize;
use std::time::Duration;

/// The answer to a command that renews or removes everything that a client owns.
#[derive(Serialize)]
struct Changed {
    owner: String,
    count: u32,
    index: u64,
    #[serde(skip)]
    what: &'static str,
}

impl Changed {
    fn new(owner: [u8; 16], owned: Owned, what: &'static str) -> Changed {
        Changed { owner: output::hex(&owner), count: owned.count, index: owned.index, what }
    }
}

impl Report for Changed {
    fn text(&self) -> String {
        // Several shards have no common index.
        let index = if self.index == 0 { String::new() } else { format!(" (index {})", self.index) };
        format!("{} {}{index}\n", count(self.count as usize, "node"), self.what)
    }
}

pub async fn ttl(context: &Context, args: TtlArgs) -> Result<Exit, CommandError> {
    context.named_owner()?;
    let renewed = context.guarded(&args.guarded).update_ttl(&args.key, args.ttl).await?;
    context.print(&Done::new(&args.key, "renewed", Code::Success, renewed.index))?;
    Ok(Exit::Done)
}

pub async fn keep_alive(context: &Context, args: KeepAliveArgs) -> Result<Exit, CommandError> {
    let owner = context.named_owner()?;
    let group = context.partition(&args.partition);
    let Some(every) = args.every else {
        let owned = group.keep_alive().await?;
        context.print(&Changed::new(owner, owned, "renewed"))?;
        return Ok(if owned.count == 0 { Exit::Refused } else { Exit::Done });
    };
    tokio::select! {
        () = renew_every(context, group, owner, every) => {
            Err(CommandError::refused("the owner has nothing to renew; create its nodes again"))
        }
        _ = tokio::signal::ctrl_c() => Ok(Exit::Done),
    }
}

/// Sends keep-alives at this interval until the owner has nothing left. A keep-alive succeeds only if all shards have
/// answered.
async fn renew_every(context: &Context, mut group: Group, owner: [u8; 16], every: Duration) {
    if group.keyspace_name().is_some() {
        // A shard that does not answer must not delay the renewals on the others.
        group = group.with_timeout(context.settings.timeout.min(every.max(Duration::from_millis(500))));
    }
    loop {
        let begun = tokio::time::Instant::now();
        match group.keep_alive().await {
            Ok(owned) => {
                let report = output::render(&Changed::new(owner, owned, "renewed"), context.settings.layout);
                output::log_result(report.trim_end());
                if owned.count == 0 {
                    return;
                }
            }
            // The next renewal may succeed.
            Err(error) => output::log(&error.to_string()),
        }
        tokio::time::sleep_until(begun + every).await;
    }
}

pub async fn drop_owner(
    context: &Context,
    id: Option<Owner>,
    partition: Partition,
) -> Result<Exit, CommandError> {
    let context = match id {
        Some(id) => &context.as_owner(id).await?,
        None => context,
    };
    let owner = context.named_owner()?;
    let owned = context.partition(&partition).drop_owner().await?;
    context.print(&Changed::new(owner, owned, "removed"))?;
    Ok(Exit::Done)
}

pub async fn owned(context: &Context, args: OwnedArgs) -> Result<Exit, CommandError> {
    let owner = match args.id {
        Some(Owner::Id(id)) => id,
        Some(name) => context.as_owner(name).await?.named_owner()?,
        None => context.named_owner()?,
    };
    let group = context.partition(&args.partition);
    let mut listing = Listing { long: args.long, keys_only: args.keys_only, ..Listing::default() };
    let mut options = ListOptions { keys_only: args.keys_only, ..ListOptions::default() };
    loop {
        let page = group.owned(owner, options.clone()).await?;
        listing.index = page.index;
        listing.lag_ms = page.lag_ms;
        listing.nodes.extend(context.views(page.nodes, args.long).await);
        options.continuation = page.continuation;
        if options.continuation.is_none() {
            break;
        }
    }
    context.print(&listing)?;
    Ok(Exit::Done)
}
