//! `dtkv cp` and `dtkv mv`.

use super::step::Step;
use crate::args::CopyArgs;
use crate::context::Context;
use crate::output::edits::key_text;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::plan::{CopyOptions, Existing};
use dtkv_client::v1::Code;

pub async fn cp(context: &Context, args: CopyArgs) -> Result<Exit, CommandError> {
    copy_or_move(context, args, false).await
}

pub async fn mv(context: &Context, args: CopyArgs) -> Result<Exit, CommandError> {
    copy_or_move(context, args, true).await
}

async fn copy_or_move(context: &Context, args: CopyArgs, is_move: bool) -> Result<Exit, CommandError> {
    let existing = match (args.merge, args.replace) {
        (true, _) => Existing::Merge,
        (_, true) => Existing::Replace,
        _ => Existing::Refuse,
    };
    let options = CopyOptions::new(&args.from.0, &args.to.0).moving(is_move).if_existing(existing);
    let mut group = context.guarded(&args.step.guarded);
    if context.settings.reason.is_empty() {
        group = group.with_reason(&options.default_reason());
    }
    let group = &group;
    let make_plan = async || group.plan_copy(&options).await.map_err(|error| advised(error, existing));
    let noun = if is_move { "move" } else { "copy" };
    let title = format!("{noun} of {} to {}", key_text(&options.from), key_text(&options.to));
    let plan = make_plan().await?;
    let step = Step { context, group, args: &args.step, title, plan: &plan };
    context.print(&step.run(make_plan()).await?)?;
    Ok(Exit::Done)
}

fn advised(error: Error, existing: Existing) -> CommandError {
    match error.code() {
        Some(Code::DirExists | Code::ValueExists) if existing == Existing::Refuse => {
            CommandError::from(error)
                .with_advice("--merge overwrites the keys that both have; --replace also removes the others.")
        }
        _ => error.into(),
    }
}
