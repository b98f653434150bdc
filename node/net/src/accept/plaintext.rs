//! Refuses a plaintext caller on a port that requires TLS, with an error that its client can show.

use dtkv_credentials::connect::WANTS_TLS;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const READ_BYTES_MAX: u64 = 256 << 10;

/// Speaks just enough HTTP for a client to show why it is refused.
pub(super) async fn ask_for_tls(
    mut socket: TcpStream,
    is_http1: bool,
    time_limit: Duration,
) -> io::Result<()> {
    if is_http1 {
        socket.write_all(bad_request().as_bytes()).await?
    } else {
        go_away(&mut socket, time_limit).await?
    }
    // Drain the input: closing with unread bytes would send a TCP reset, and the client would lose the message.
    timeout(time_limit, tokio::io::copy(&mut socket.take(READ_BYTES_MAX), &mut tokio::io::sink()))
        .await?
        .map(drop)
}

fn bad_request() -> String {
    let problem = serde_json::json!({
        "title": "Bad Request",
        "status": 400,
        "code": "TLS_REQUIRED",
        "detail": "this port requires TLS; use https://, and trust the ca.crt of the cluster",
        "outcome": "did_not_happen",
    });
    let head = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: application/problem+json";
    let body = format!("{problem}\n");
    format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

async fn go_away(socket: &mut TcpStream, time_limit: Duration) -> io::Result<()> {
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;
    const INADEQUATE_SECURITY: u8 = 12;
    let frame =
        |kind: u8, payload: &[u8]| [&[0, 0, payload.len() as u8, kind, 0, 0, 0, 0, 0], payload].concat();
    let (reader, mut writer) = socket.split();
    let mut reader = reader.take(READ_BYTES_MAX);
    let mut sink = tokio::io::sink();
    writer.write_all(&frame(SETTINGS, &[])).await?;
    // Wait for the first call: clients show the message only if a call fails with it.
    let first_call = async {
        let mut head = [0; 9];
        while head[3] != HEADERS {
            reader.read_exact(&mut head).await?;
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
            tokio::io::copy(&mut (&mut reader).take(length.into()), &mut sink).await?;
        }
        io::Result::Ok(())
    };
    let _ = timeout(time_limit, first_call).await;
    let payload = [&[0, 0, 0, 0, 0, 0, 0, INADEQUATE_SECURITY], WANTS_TLS.as_bytes()].concat();
    writer.write_all(&frame(GOAWAY, &payload)).await
}
