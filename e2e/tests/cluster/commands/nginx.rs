//! The examples of `dtkv render` and `dtkv run`. The containers of the sidecar run as processes, with a real nginx.

mod guide;

use super::following::{read, wait_for};
use crate::cluster::backups::command::Shell;
use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_address;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Container, PodSpec};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Child;

const TEMPLATE: &str = include_str!("../../../../client/examples/programs/nginx.conf.j2");
const SIDECAR: &str = include_str!("../../../../client/examples/programs/sidecar.yaml");
const RENDER_UNIT: &str = include_str!("../../../../client/examples/programs/dtkv-nginx.service");
const RUN_UNIT: &str = include_str!("../../../../client/examples/programs/shop.service");
const FILE: &str = "run/nginx.conf";

/// The pod of the example, in which Kubernetes knows every field.
fn pod() -> Result<PodSpec> {
    let written: serde_json::Value = serde_saphyr::from_str(SIDECAR)?;
    let deployment: Deployment = serde_json::from_value(written.clone())?;
    ensure!(serde_json::to_value(&deployment)? == written, "the example has an unknown field");
    deployment.spec.and_then(|spec| spec.template.spec).context("no pod")
}

/// The command of a container, with a directory of the shell for each of its volumes.
fn line_of(container: &Container, shell: &Shell) -> Result<String> {
    let words = container.command.iter().chain(&container.args).flatten();
    let mut line = String::from_iter(words.map(|word| format!(" '{word}'")));
    for mount in container.volume_mounts.iter().flatten() {
        fs::create_dir_all(shell.path(&mount.name))?;
        line = line.replace(&mount.mount_path, &shell.path(&mount.name).display().to_string());
    }
    Ok(format!("PATH=$PWD/bin:$PATH; exec{line} >>log 2>&1"))
}

/// Saves the template, with the paths that an image of nginx has built in. `user` counts only for root.
fn save_template(shell: &Shell, text: &str) -> Result<()> {
    let paths =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path {kind};"));
    let text = text.replace("http {", &format!("user root; http {{ access_log off; {}", paths.concat()));
    fs::create_dir_all(shell.path("template"))?;
    Ok(fs::write(shell.path("template/nginx.conf.j2"), text)?)
}

/// A running nginx. It must not be stopped with SIGKILL, which would leave its workers running.
struct Nginx(Child);

impl Drop for Nginx {
    fn drop(&mut self) {
        if let Some(id) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process(id, Signal::TERM);
        }
        for _ in 0..500 {
            if !matches!(self.0.try_wait(), Ok(None)) {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
    }
}

/// Starts a service that answers every request with its name.
async fn service(name: &'static str) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut lines = BufReader::new(&mut stream).lines();
            while lines.next_line().await.is_ok_and(|line| line.is_some_and(|line| !line.is_empty())) {}
            let _ = stream.write_all(format!("HTTP/1.0 200 OK\r\n\r\n{name}").as_bytes()).await;
        }
    });
    Ok(address)
}

/// The services that answer a few requests to nginx.
async fn answering(nginx: SocketAddr) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for _ in 0..6 {
        let mut stream = TcpStream::connect(nginx).await?;
        let mut answer = String::new();
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
        stream.read_to_string(&mut answer).await?;
        let body = answer.split_once("\r\n\r\n").filter(|(head, _)| head.contains(" 200 "));
        names.insert(body.with_context(|| format!("nginx answered {answer:?}"))?.1.to_owned());
    }
    Ok(names)
}

async fn wait_for_services(nginx: SocketAddr, wanted: &[&str]) -> Result<()> {
    wait_until(&format!("answers of {wanted:?}"), WAIT_TIMEOUT, async || {
        let names = answering(nginx).await?;
        Ok(if names.iter().eq(wanted) { Ok(()) } else { Err(names) })
    })
    .await
}

/// Waits for a failure in the log. Until then and afterwards, the file is the good one, and nginx serves.
async fn survives(shell: &Shell, nginx: SocketAddr, good: &str, cause: &str) -> Result<()> {
    let began = tokio::time::Instant::now();
    loop {
        let is_logged = read(shell, "log").contains(cause);
        promise!(read(shell, FILE) == good, "{cause}: the file has become {}", read(shell, FILE));
        answering(nginx).await?;
        if is_logged {
            return Ok(fs::write(shell.path("log"), "")?);
        }
        ensure!(began.elapsed() < WAIT_TIMEOUT, "{cause} is not in the log: {}", read(shell, "log"));
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn nginx_follows_services_through_mistakes_and_an_outage() -> Result<()> {
    let program = host::installed("http/nginx", "e2e/tools/http-clients.sh")?;
    let mut cluster = Cluster::start("render-nginx", "it stops the store", ClusterOptions::new(1, 1)).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV_KEYSPACE", "config");
    shell.set("DTKV_OWNER", "services");
    shell.set("DTKV_TIMEOUT", "30s");
    let nginx = free_address();
    let a = service("a").await?;
    let b = service("b").await?;
    let c = service("c").await?;
    let prepare = format!(
        r#"mkdir bin; echo 'exec {} -e stderr -p "$HOME" "$@"' | sed '1i #!/bin/sh' >bin/nginx; chmod +x bin/nginx
        dtkv keyspace create config
        dtkv put -p nginx.listen {nginx}"#,
        program.display()
    );
    shell.run(&prepare).await?;
    save_template(&shell, TEMPLATE)?;

    let pod = pod()?;
    let first_file = line_of(&pod.init_containers.context("no first file")?[0], &shell)?;
    shell.run(&first_file).await?;
    promise!(read(&shell, FILE).contains("server 127.0.0.1:1 down;"), "no file before the first service");
    shell.run(&format!("dtkv put -p services.web.a {a} --ttl 1h")).await?;
    shell.run(&first_file).await?;
    let _nginx = Nginx(shell.start(&line_of(&pod.containers[0], &shell)?)?);
    let _render =
        shell.start(&format!("export DTKV_TIMEOUT=1s; {}", line_of(&pod.containers[1], &shell)?))?;
    wait_for_services(nginx, &["a"]).await?;
    shell.run(&format!("dtkv put services.web.b {b} --ttl 1h")).await?;
    wait_for_services(nginx, &["a", "b"]).await?;
    shell.run("dtkv ttl services.web.a 100ms").await?;
    wait_for_services(nginx, &["b"]).await?;

    let good = read(&shell, FILE);
    for (mistake, cause) in [
        (TEMPLATE.replace("{% endfor %}", ""), "syntax error"),
        (TEMPLATE.replace("\"services.web\", []", "\"services.wbe\""), "services.wbe does not exist"),
        (TEMPLATE.replace("proxy_pass", "proxy_past"), "unknown directive \"proxy_past\""),
        (String::new(), "the result is empty"),
    ] {
        save_template(&shell, &mistake)?;
        survives(&shell, nginx, &good, cause).await?;
    }
    save_template(&shell, TEMPLATE)?;
    shell.run("dtkv put services.web.wrong 127.0.0.1:eighty --ttl 1h").await?;
    survives(&shell, nginx, &good, "invalid port in upstream \"<value of services.web.wrong>\"").await?;
    shell.run("dtkv rm services.web.wrong").await?;
    wait_for(&shell, "log", "follows the keys again").await?;

    fs::write(shell.path("log"), "")?;
    cluster.kill_all()?;
    survives(&shell, nginx, &good, "nginx.conf was not changed").await?;
    cluster.restart_all().await?;
    shell.run(&format!("dtkv put services.web.c {c} --ttl 1h")).await?;
    wait_for_services(nginx, &["b", "c"]).await?;
    shell.run("dtkv drop-owner").await?;
    wait_for(&shell, FILE, "server 127.0.0.1:1 down;").await?;
    cluster.finish()
}

#[tokio::test]
async fn systemd_and_dtkv_accept_the_units() -> Result<()> {
    host::needs("systemd-analyze");
    let directory = tempfile::tempdir()?;
    let program = host::program("dtkv")?.canonicalize()?;
    for unit in [RENDER_UNIT, RUN_UNIT] {
        let unit = unit.replace("/usr/local/bin/dtkv", &program.display().to_string()).replace("\\\n", "");
        let path = directory.path().join("example.service");
        fs::write(&path, &unit)?;
        let verified = std::process::Command::new("systemd-analyze").arg("verify").arg(&path).output()?;
        let warnings = String::from_utf8_lossy(&verified.stderr);
        ensure!(verified.status.success() && !warnings.contains("example.service"), "{warnings}");

        // The command gets past its arguments, and ends at its configuration file.
        let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).context("no ExecStart")?;
        let mut command = std::process::Command::new("/bin/sh");
        let ran = command.args(["-c", line]).env_clear().env("DTKV_CONFIG", directory.path()).output()?;
        ensure!(ran.stderr.starts_with(b"dtkv: configuration file"), "{line}: {ran:?}");
    }
    Ok(())
}
