//! Types the guide from Git to nginx, and compares what each command prints with the page.

use crate::cluster::backups::command::Shell;
use crate::cluster::commands::tour::{console, constant, steps};
use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_address;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::HashMap;
use std::fs;
use std::path::PathBuf;

const GUIDE: &str = include_str!("../../../../../client/docs/git-to-nginx.md");

/// Stops the nginx that has written this file.
struct PidFile(PathBuf);

impl Drop for PidFile {
    fn drop(&mut self) {
        let id = fs::read_to_string(&self.0).ok().and_then(|text| Pid::from_raw(text.trim().parse().ok()?));
        let _ = id.map(|id| kill_process(id, Signal::TERM));
    }
}

fn indexes(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_ascii_digit()).filter(|digits| digits.len() == 16).map(str::to_owned)
}

fn save_files(page: &str, shell: &Shell) -> Result<()> {
    for (language, name) in [("yaml", "site.yaml"), ("jinja", "nginx.conf.j2")] {
        let block = page.split(&format!("```{language}\n")).nth(1).and_then(|rest| rest.split("```").next());
        fs::write(shell.path(name), block.with_context(|| format!("the page lacks {name}"))?)?;
    }
    Ok(fs::write(shell.path(".gitconfig"), "[user]\nname = Alice\nemail = alice@example.com\n")?)
}

#[tokio::test]
async fn the_guide_from_git_to_nginx_prints_what_it_says() -> Result<()> {
    let nginx = host::installed("http/nginx", "e2e/tools/http-clients.sh")?;
    let options = ClusterOptions::new(1, 1).in_plaintext();
    let cluster = Cluster::start("git-to-nginx", "the guide has no credentials", options).await?;
    cluster.wait_for_labels().await?;
    let page = GUIDE
        .replace("127.0.0.1:9332", &cluster.endpoints()[0])
        .replace("127.0.0.1:8080", &free_address().to_string())
        // `user` matters only when running as root, whose workers would need a group that not every system has.
        .replace("events {}", "user root; events {}")
        .replace("my-host", fs::read_to_string("/proc/sys/kernel/hostname")?.trim());
    let shell = Shell::new(&cluster)?;
    save_files(&page, &shell)?;
    fs::create_dir(shell.path("bin"))?;
    std::os::unix::fs::symlink(nginx, shell.path("bin/nginx"))?;
    let _nginx = PidFile(shell.path("nginx.pid"));

    let steps = steps(&console(&page));
    ensure!(steps.len() > 15, "only {} commands were found", steps.len());
    let mut prelude = "exec 2>&1; PATH=$PWD/bin:$PATH\n".to_owned();
    let mut jobs = Vec::new();
    // As a reader does, the test types the indexes that it has seen in place of those on the page.
    let mut seen: HashMap<String, String> = HashMap::new();
    for (command, expected) in steps {
        let command = seen.iter().fold(command, |command, (shown, real)| command.replace(shown, real));
        let is_as_shown = |printed: &str| constant(printed) == constant(&expected);
        if command.starts_with("export ") {
            prelude += &format!("{command}\n");
        } else if let Some(job) = command.strip_suffix('&') {
            jobs.push(shell.start(&format!("{prelude}exec {job}"))?);
        } else if command.starts_with("curl ") {
            wait_until(&format!("{expected:?} from nginx"), WAIT_TIMEOUT, async || {
                let printed = shell.run(&command).await?;
                Ok(if is_as_shown(&printed) { Ok(()) } else { Err(printed) })
            })
            .await?;
        } else {
            let printed = shell.run(&format!("{prelude}{command}")).await?;
            ensure!(is_as_shown(&printed), "{command}\nthe page says:\n{expected}\nit prints:\n{printed}");
            seen.extend(indexes(&expected).zip(indexes(&printed)));
        }
    }
    cluster.finish()
}
