//! TLS connections for tonic's channels.

use crate::Socket;
use crate::flaw::Flaw;
use dtkv_host::network::open_tcp;
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, ClientConfig};
use std::error::Error;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::AsyncBufReadExt;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower::{BoxError, Service};

/// The GOAWAY message that a node which requires TLS sends to plaintext callers.
pub const WANTS_TLS: &str =
    "this port wants TLS: give --credentials, a directory with the ca.crt of the cluster";

/// Why a node was reached, but no TLS connection was made.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// The node has not answered the first message with TLS.
    #[error(
        "the node closed the connection instead of speaking TLS; if its tls.mode is off, write http:// before its address"
    )]
    NoTls,
    /// One side has refused the certificate of the other.
    #[error("{0}")]
    Certificate(String),
}

impl Refusal {
    /// The refusal among the causes of an error.
    pub fn within<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e Refusal> {
        std::iter::successors(Some(error), |error| (*error).source()).find_map(|error| error.downcast_ref())
    }
}

/// Connects to the address of a channel, and expects a certificate for a name that may differ from it.
#[derive(Clone)]
pub struct Connector {
    name: String,
    config: Arc<dyn Fn() -> Option<Arc<ClientConfig>> + Send + Sync>,
}

impl Connector {
    /// `config` is called for every connection, so that each has the newest certificate.
    pub fn new(
        name: &str,
        config: impl Fn() -> Option<Arc<ClientConfig>> + Send + Sync + 'static,
    ) -> Connector {
        Connector { name: name.trim_matches(['[', ']']).to_owned(), config: Arc::new(config) }
    }

    async fn connect(self, address: Uri) -> Result<TokioIo<TlsStream<Socket>>, BoxError> {
        let config = (self.config)().ok_or("there is no ca.crt to check the node's certificate with")?;
        let name = ServerName::try_from(self.name)?;
        let socket = open_tcp(address, None).await?;
        let mut stream =
            TlsConnector::from(config).connect(name, Socket::from(socket)).await.map_err(in_handshake)?;
        // In TLS 1.3, only the node's first data shows that it has accepted our certificate. Until then no request may
        // be sent, or a refused write would have an unknown outcome.
        if stream.fill_buf().await.map_err(explained)?.is_empty() {
            return Err("the node closed the connection after the handshake".into());
        }
        Ok(TokioIo::new(stream))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<TlsStream<Socket>>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, address: Uri) -> Self::Future {
        Box::pin(self.clone().connect(address))
    }
}

fn in_handshake(error: io::Error) -> BoxError {
    let is_closed =
        matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe);
    let is_other = matches!(tls_error(&error), Some(rustls::Error::InvalidMessage(_)));
    if is_closed || is_other { Refusal::NoTls.into() } else { explained(error) }
}

/// The TLS error that an error of a stream contains.
pub fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Why a node has refused the certificate of a caller; `None` for other errors.
pub fn refusal_of_caller(error: &rustls::Error) -> Option<String> {
    match error {
        rustls::Error::InvalidCertificate(why) => {
            Some(format!("the caller's certificate {}", Flaw::from(why)))
        }
        rustls::Error::NoCertificatesPresented => Some("the caller has shown no certificate".to_owned()),
        _ => None,
    }
}

/// The possible causes of a TLS alert. The caller receives only the alert, and each alert stands for several flaws.
fn flaw_behind(alert: AlertDescription) -> Option<String> {
    Some(match alert {
        AlertDescription::UnknownCA => {
            "is not signed by a CA that the node trusts; use a CA of this cluster, and \
            add intermediate CAs to tls.crt"
                .to_owned()
        }
        AlertDescription::CertificateExpired => {
            "or one of its CAs has expired, or is not valid yet; renew it, or check the clocks".to_owned()
        }
        AlertDescription::DecryptError => {
            format!("is from another CA of the same name, or it {}", Flaw::Algorithm)
        }
        AlertDescription::UnsupportedCertificate => Flaw::Usage.to_string(),
        _ => return None,
    })
}

fn explained(error: io::Error) -> BoxError {
    use rustls::Error::{AlertReceived, InvalidCertificate};
    let text = match tls_error(&error) {
        Some(InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)) => {
            "the node's certificate is not signed by a CA in ca.crt; use the ca.crt of this cluster"
                .to_owned()
        }
        Some(InvalidCertificate(why)) => format!("the node's certificate {}", Flaw::from(why)),
        Some(AlertReceived(AlertDescription::CertificateRequired)) => {
            "this port wants a certificate; is it the one for other nodes?".to_owned()
        }
        Some(AlertReceived(alert)) => match flaw_behind(*alert) {
            Some(flaw) => format!("the node refused tls.crt: it {flaw}"),
            None => format!("the node refused tls.crt ({alert:?}); the node's audit names the cause"),
        },
        _ if error.kind() == ErrorKind::UnexpectedEof => {
            return "the node closed the connection after the handshake; it may have too many".into();
        }
        _ => return error.into(),
    };
    Refusal::Certificate(text).into()
}
