//! Forwards connections into the network of a cluster: from a loopback port of the machine, through a Unix socket that
//! both sides can access, to the port of the API server.

use anyhow::{Context, Result};
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::Path;
use tokio::net::{TcpStream, UnixStream};

/// Listens on a Unix socket.
///
/// # Errors
/// When the path exists, or is longer than 107 bytes.
pub fn unix_listener(path: &Path) -> Result<UnixListener> {
    let listener = UnixListener::bind(path).with_context(|| format!("listen on {}", path.display()))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Runs inside the namespaces of the cluster, and forwards every connection to `target`. Returns only after an error.
pub fn to_tcp(listener: UnixListener, target: (&'static str, u16)) {
    let serve = async move {
        let listener = tokio::net::UnixListener::from_std(listener)?;
        loop {
            let (mut inner, _) = listener.accept().await?;
            tokio::spawn(async move {
                // If the API server is down, the caller's connection is closed.
                if let Ok(mut outer) = TcpStream::connect(target).await {
                    disable_nagle(&outer);
                    let _ = tokio::io::copy_bidirectional(&mut inner, &mut outer).await;
                }
            });
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result: Result<()> = runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(serve));
    if let Err(error) = result {
        eprintln!("stopped forwarding connections to the API server: {error:#}");
    }
}

/// Runs outside the namespaces, and forwards every connection to a socket in the current directory. The socket is named
/// relative to it, because the full path may be too long for a socket address.
///
/// # Errors
/// When the listener fails.
pub async fn to_unix(listener: TcpListener, name: &'static str) -> Result<()> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    loop {
        let (mut outer, _) = listener.accept().await?;
        tokio::spawn(async move {
            if let Ok(mut inner) = UnixStream::connect(name).await {
                disable_nagle(&outer);
                let _ = tokio::io::copy_bidirectional(&mut outer, &mut inner).await;
            }
        });
    }
}

/// Disables Nagle's algorithm, with which the second part of a message would wait for the delayed ACK of the first.
fn disable_nagle(stream: &TcpStream) {
    // Fails only if the connection is closed.
    let _ = stream.set_nodelay(true);
}
