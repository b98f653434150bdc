//! `dtkv console` and `kubectl dtkv console`. A browser neither trusts the cluster's CA nor has the user's certificate,
//! and any node may fail, so the browser talks to a relay on this machine.

mod browser;
mod guard;
mod nodes;
mod problem;
mod relay;

use crate::report::{Layout, Report, render, write};
use clap::Args;
use dtkv_client::{Client, Error};
use relay::Relay;
use serde::Serialize;
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// How often the relay discovers nodes that have joined the cluster.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(60);

/// The options that both commands have.
#[derive(Args, Debug)]
pub struct ConsoleArgs {
    /// Port on 127.0.0.1; default: any free one
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Print the URL without opening a browser
    #[arg(long)]
    no_open: bool,
}

/// A relay that has found a node with a console.
pub struct Console {
    client: Client,
    relay: Relay,
}

impl Console {
    /// Finds a node that serves the console. Each node has `timeout` to respond.
    ///
    /// # Errors
    /// If there is none, or it refuses the client's credentials. Having no credentials is not an error, because the
    /// console asks for a token.
    pub async fn connect(client: Client, timeout: Duration) -> Result<Console, Error> {
        client.discover().await?;
        Ok(Console { relay: Relay::connect(&client, timeout).await?, client })
    }

    /// Prints the URL, opens the browser, and relays its requests until interrupted.
    ///
    /// # Errors
    /// If the port cannot be opened, or the URL cannot be printed.
    pub async fn run(self, args: &ConsoleArgs, layout: Layout) -> io::Result<()> {
        let mut interrupts = signal(SignalKind::interrupt())?;
        let listener = listen(args.port.unwrap_or(0)).await?;
        let port = listener.local_addr()?.port();
        let token = self.relay.secret();
        let fragment = token.map(|token| format!("#token={token}")).unwrap_or_default();
        let url = format!("http://127.0.0.1:{port}/console/{fragment}");
        write(render(&Listening { url: &url, port, token }, layout))?;
        let is_secret = token.is_some();
        if layout == Layout::Table {
            let warning = if is_secret { " It carries your rights, so keep it private." } else { "" };
            eprintln!("The console is at this URL until you press Ctrl-C.{warning}");
        }
        let _redirect = if args.no_open { None } else { browser::open(&url, is_secret) };
        tokio::select! {
            () = self.relay.serve(listener) => {}
            () = keep_discovering(&self.client) => {}
            _ = interrupts.recv() => {}
        }
        Ok(())
    }
}

async fn listen(port: u16) -> io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(|error| {
        let advice = "Choose another port with --port, or omit it to use any free one.";
        io::Error::new(error.kind(), format!("cannot listen on 127.0.0.1:{port}: {error}\n{advice}"))
    })
}

async fn keep_discovering(client: &Client) {
    loop {
        tokio::time::sleep(DISCOVERY_INTERVAL).await;
        // The cluster is known by now, and nodes of another one refuse our requests.
        let _ = client.discover().await;
    }
}

#[derive(Serialize)]
struct Listening<'a> {
    url: &'a str,
    port: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<&'a str>,
}

impl Report for Listening<'_> {
    fn text(&self) -> String {
        format!("{}\n", self.url)
    }
}
