//! `backup put-back`.

use super::{Outcome, Run, interrupted};
use crate::args::PutBackArgs;
use crate::output::{count_of, show};
use dtkv_backup::put_back::{self, Options};
use dtkv_cli::exit::Exit;
use dtkv_cli::report::Confirmation;
use dtkv_client::explain;
use dtkv_client::v1::Code;
use serde_json::{Value, json};

impl Run<'_> {
    pub(super) async fn put_back(&self, args: &PutBackArgs) -> Outcome {
        let backup = self.open(&args.url, None).await?;
        let [prefix, to] =
            [&args.prefix, args.to.as_ref().unwrap_or(&args.prefix)].map(|key| key.0.clone().into_bytes());
        let options = Options {
            group: args.from_group.unwrap_or(self.settings.group_id()),
            keyspace: if args.from_group.is_some() {
                None
            } else {
                args.from_keyspace.clone().or(self.settings.keyspace.clone())
            },
            prefix,
            to,
            overwrite: args.overwrite,
            is_dry: args.dry_run,
        };
        let context = self.connect().await?;
        let target = args.to_group.map_or_else(|| context.group(), |id| context.client.group(id));
        let target = target.with_reason(&self.settings.reason);
        let outcome = match put_back::put_back(&backup, &target, &options, self.progress).await {
            Err(error) if !args.dry_run => {
                return Err(interrupted(error, "Some keys may have been written", self.progress));
            }
            outcome => outcome?,
        };
        Ok((report(&outcome, args.dry_run), if outcome.refused == 0 { Exit::Done } else { Exit::Refused }))
    }
}

fn report(outcome: &put_back::Outcome, is_dry: bool) -> Confirmation {
    let put_back::Outcome { values, replaced, directories, temporary, existing, refused, left, written } =
        outcome;
    let what = |code: Code| match code {
        Code::Success => "would be created",
        Code::SuccessOverwrite => "would be replaced",
        Code::CasMismatch => "exists",
        _ => explain(code),
    };
    let predicted = if is_dry { written.as_slice() } else { &[] };
    let named = predicted.iter().chain(left);
    let mut text: String = named.map(|(key, code)| format!("{}: {}\n", show(key), what(*code))).collect();
    text += &format!(
        "{} and {} {}put back",
        count_of(*values, "value", "values"),
        count_of(*directories, "directory", "directories"),
        if is_dry { "would be " } else { "" }
    );
    for (number, what) in [
        (replaced, "existing replaced"),
        (existing, "existing kept"),
        (refused, "refused"),
        (temporary, "temporary left out"),
    ] {
        if *number > 0 {
            text += &format!(", {number} {what}");
        }
    }
    let list = |keys: &[(Vec<u8>, Code)]| -> Value {
        keys.iter().map(|(key, code)| json!({ "key": show(key), "code": code.as_str_name() })).collect()
    };
    let json = json!({
        "values": values, "directories": directories, "temporary": temporary, "existing": existing, "refused": refused,
        "left": list(left), "replaced": replaced, "written": list(written), "dry_run": is_dry,
    });
    Confirmation::new(text, json)
}
