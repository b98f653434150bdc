//! Forwards ports of this machine to ports of pods, through the API server.

use crate::error::root_cause;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use parking_lot::Mutex;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// Maximum size of an HTTP answer.
const HTTP_ANSWER_BYTES_MAX: u64 = 64 << 20;

/// A port of this machine that forwards to a port of a pod, until dropped. Each connection is forwarded
/// separately, so that the port still works after the pod was replaced by one with the same name.
pub struct Forward {
    local: SocketAddr,
    failure: Arc<Mutex<Option<String>>>,
    task: JoinHandle<()>,
}

impl Forward {
    /// Opens a free port on the loopback address.
    pub async fn start(pods: Api<Pod>, pod: String, port: u16) -> std::io::Result<Forward> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let local = listener.local_addr()?;
        let failure: Arc<Mutex<Option<String>>> = Arc::default();
        let last_failure = failure.clone();
        let task = tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                let pods = pods.clone();
                let pod = pod.clone();
                let last_failure = last_failure.clone();
                tokio::spawn(async move {
                    *last_failure.lock() = forward_connection(&pods, &pod, port, connection).await.err();
                });
            }
        });
        Ok(Forward { local, failure, task })
    }

    /// The address of the port on this machine.
    pub fn local(&self) -> SocketAddr {
        self.local
    }

    /// Why the last connection failed, if it did.
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }
}

impl Drop for Forward {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward_connection(
    pods: &Api<Pod>,
    pod: &str,
    port: u16,
    mut connection: TcpStream,
) -> Result<(), String> {
    let refused = |e: kube::Error| format!("cannot forward ports to the pod {pod}: {}", root_cause(&e));
    let mut forwarder = pods.portforward(pod, &[port]).await.map_err(refused)?;
    let (Some(mut stream), Some(failure)) = (forwarder.take_stream(port), forwarder.take_error(port)) else {
        return Err(format!("the API server does not forward port {port}"));
    };
    // However a connection ends, it is not a failure, unless the kubelet reports that it never reached the pod.
    tokio::select! {
        biased;
        Some(error) = failure => Err(format!("port {port} of the pod {pod}: {}", error.trim())),
        _ = copy_bidirectional(&mut connection, &mut stream) => Ok(()),
    }
}

/// Sends `GET path` to a port of a pod, and returns the body of the answer.
pub async fn http_get(
    pods: &Api<Pod>,
    pod: &str,
    port: u16,
    path: &str,
    timeout: Duration,
) -> Result<Vec<u8>, String> {
    let answer = async {
        let mut forwarder = pods.portforward(pod, &[port]).await.map_err(|e| root_cause(&e))?;
        let mut stream = forwarder.take_stream(port).ok_or("no stream")?;
        // HTTP/1.0, so that the answer ends with the connection and is not cut into chunks.
        let request = format!("GET {path} HTTP/1.0\r\nHost: {pod}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.map_err(|e| e.to_string())?;
        let mut answer = Vec::new();
        let mut limited = stream.take(HTTP_ANSWER_BYTES_MAX);
        limited.read_to_end(&mut answer).await.map_err(|e| e.to_string())?;
        body(answer)
    };
    let late = || format!("no answer within {} ms", timeout.as_millis());
    tokio::time::timeout(timeout, answer).await.map_err(|_| late())?
}

/// The body of an HTTP answer, if its status is 200.
fn body(mut answer: Vec<u8>) -> Result<Vec<u8>, String> {
    let end = answer.windows(4).position(|four| four == b"\r\n\r\n");
    let end = end.ok_or("the answer is not HTTP")? + 4;
    let head = String::from_utf8_lossy(&answer[..end]);
    let status = head.lines().next().unwrap_or_default().to_owned();
    if status.split(' ').nth(1) != Some("200") {
        return Err(status);
    }
    answer.drain(..end);
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_body_of_successful_answers_is_returned() {
        assert_eq!(body(b"HTTP/1.0 200 OK\r\nA: b\r\n\r\nup 1\n".to_vec()), Ok(b"up 1\n".to_vec()));
        let missing = body(b"HTTP/1.0 404 Not Found\r\n\r\n".to_vec());
        assert_eq!(missing, Err("HTTP/1.0 404 Not Found".to_owned()));
        assert!(body(b"SSH-2.0".to_vec()).is_err());
    }
}
