//! `dtkv history forget`.

use crate::commands::admin::confirm::confirm;
use crate::context::Context;
use crate::output::count_of;
use crate::output::edits::key_text;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_cli::report::Confirmation;
use dtkv_client::history::HistoryOptions;
use dtkv_client::v1::failure::Reason;
use serde_json::json;

const ADVICE: &str = "Logs, backups, the event history, and the keys that they were moved or copied from or to, with \
                      their histories, may still have the values. If one was a secret, change it.";
const PRESENT: &str =
    "A present value is not erased, and enters the history when it is overwritten or removed.";

pub async fn run(context: &Context, key: &str, is_recursive: bool, yes: bool) -> Result<Exit, CommandError> {
    let group = context.group();
    let shown = key_text(key.as_bytes());
    // Check that there is a history before asking for confirmation. Ignore other errors, because a caller may have the
    // right to operate without the right to read.
    let probe = group.history(key, HistoryOptions::default().keys_only(true).limit(1)).await;
    if let Some(error) = probe.err().filter(|error| error.reason() == Reason::NoHistory) {
        return Err(error.into());
    }
    let keys = if is_recursive { format!("{shown} and of everything below it") } else { shown.clone() };
    let effect = "They cannot be read or rolled back to afterwards.";
    confirm(yes, &format!("This erases the earlier values of {keys} in {group}. {effect}\n{PRESENT}"))?;
    let erased = group.forget_history(key, is_recursive).await?;
    let hint = match (erased, is_recursive) {
        (0, false) => "; check the key, and add -r for a directory",
        (0, true) => "; check the key",
        _ => "",
    };
    let values = count_of(erased, "earlier value", "earlier values");
    let text = format!("{values} of {keys} erased{hint}\n{PRESENT}\n{ADVICE}");
    let json =
        json!({ "key": shown, "recursive": is_recursive, "erased": erased, "notes": [PRESENT, ADVICE] });
    context.print(&Confirmation::new(text, json))?;
    Ok(Exit::Done)
}
