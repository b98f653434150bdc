//! `connect`: forwards ports of this machine to the nodes of a cluster.

use crate::args::Login;
use crate::error::{CommandError, Exit};
use crate::kubernetes::Kubernetes;
use crate::output;
use crate::store::credentials;
use crate::store::{Tunnels, tunnels};
use std::process::ExitStatus;

const TOKEN_COMMAND: &str = "DTKV_TOKEN_COMMAND";

/// Forwards ports while the command runs, or until interrupted.
pub async fn run(
    kubernetes: &Kubernetes,
    name: Option<&str>,
    login: &Login,
    command: Vec<String>,
) -> Result<Exit, CommandError> {
    let objects = kubernetes.objects(name).await?;
    let tunnels = tunnels(kubernetes, &objects).await?;
    if tunnels.is_empty() {
        let advice = format!("kubectl dtkv status {} shows why.", objects.name());
        return Err(
            CommandError::failed(format!("{} has no pods to connect to", objects.name())).with_advice(advice)
        );
    }
    let mut variables = variables(&tunnels).to_vec();
    let has_token_command = std::env::var_os(TOKEN_COMMAND).is_some_and(|value| !value.is_empty());
    let found = if has_token_command {
        credentials::find_without_operating(kubernetes, &objects, login).await?
    } else {
        credentials::find(kubernetes, &objects, login).await?
    };
    let directory = found.map(credentials::Directory::follow).transpose()?;
    variables.extend(directory.iter().map(|it| (credentials::VARIABLE, it.path().display().to_string())));
    // Clear an inherited token command, because its token would take precedence over the named credentials.
    if login.is_named() && has_token_command {
        variables.push((TOKEN_COMMAND, String::new()));
    }
    let Some((program, arguments)) = command.split_first() else {
        output::write(shell_exports(&variables, &tunnels))?;
        tokio::signal::ctrl_c().await?;
        return Ok(Exit::Done);
    };
    let mut child = tokio::process::Command::new(program);
    child.args(arguments).envs(variables).kill_on_drop(true);
    let mut child = child.spawn().map_err(|e| CommandError::usage(format!("cannot run {program}: {e}")))?;
    // An interrupt from the terminal also reaches the command, which decides what to do with it.
    let interrupted = async {
        while tokio::signal::ctrl_c().await.is_ok() {}
        std::future::pending::<()>().await;
    };
    let ended = tokio::select! {
        ended = child.wait() => ended?,
        // Never completes. Polling it swallows Ctrl-C, so that the tunnels stay open until the command has exited.
        () = interrupted => return Ok(Exit::Done),
    };
    // The command sees only a closed connection, and cannot name the cause.
    if !ended.success()
        && let Some(failure) = tunnels.values().find_map(|(_, forward)| forward.failure())
    {
        eprintln!("kubectl dtkv: note: {failure}");
    }
    Ok(exit_of(ended))
}

/// The environment variables that map the nodes' advertised addresses to the forwarded local ports.
fn variables(tunnels: &Tunnels) -> [(&'static str, String); 2] {
    let endpoints: Vec<&str> = tunnels.values().map(|(advertised, _)| advertised.as_str()).collect();
    let map: Vec<String> =
        tunnels.values().map(|(advertised, forward)| format!("{advertised}={}", forward.local())).collect();
    [("DTKV_ENDPOINTS", endpoints.join(",")), ("DTKV_ADDRESS_MAP", map.join(","))]
}

fn shell_exports(variables: &[(&'static str, String)], tunnels: &Tunnels) -> String {
    let mut text = String::new();
    for (id, (advertised, forward)) in tunnels {
        text += &format!("# n{id} at {} ({advertised})\n", forward.local());
    }
    for (name, value) in variables {
        text += &format!("export {name}={value}\n");
    }
    text + "# forwarding until interrupted; paste the lines above into another terminal\n"
}

/// The exit code as in shells: that of the program, or 128 plus the number of the signal that ended it.
fn exit_of(ended: ExitStatus) -> Exit {
    use std::os::unix::process::ExitStatusExt;
    let code = ended.code().or_else(|| ended.signal().map(|signal| 128 + signal)).unwrap_or(1);
    Exit::Program(u8::try_from(code).unwrap_or(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_is_that_of_the_program() {
        let run = |script: &str| {
            let ended = std::process::Command::new("sh").args(["-c", script]).status();
            exit_of(ended.expect("there is a shell"))
        };
        assert_eq!(run("exit 7"), Exit::Program(7));
        assert_eq!(run("kill -TERM $$"), Exit::Program(143));
    }
}
