//! A TCP or TLS byte stream that counts the bytes it has really sent.
//!
//! The count shows whether a failed command can have reached the server. The agent sends its
//! commands over such a stream. This module knows nothing about Redis.

use super::{tls::client_config, wire::TlsSettings};
use futures::FutureExt as _;
use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf},
    net::TcpStream,
    task::unconstrained,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{self, CertificateError, pki_types::ServerName},
};

/// A connected byte stream, with or without TLS.
pub(super) struct Transport {
    io: Box<dyn DuplexIo>,
    /// The counter of the [`CountingSocket`] within `io`.
    sent_bytes: Arc<AtomicU64>,
    /// Whether the last failed read was a TLS alert from the server.
    received_tls_alert: bool,
}

/// Combines the traits that a plain socket and a TLS stream share, so that either fits into a
/// `Box`.
trait DuplexIo: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> DuplexIo for T {}

impl Transport {
    /// Wraps a connected socket. With `tls`, this also does the handshake. The server's certificate
    /// is checked against the name in the settings, or against `host` if they have none. After an
    /// error, nothing but handshake messages has been sent.
    pub(super) async fn new(
        socket: TcpStream,
        tls: Option<&TlsSettings>,
        host: &str,
    ) -> Result<Self, String> {
        let sent_bytes = Arc::new(AtomicU64::new(0));
        let socket = CountingSocket { socket, sent_bytes: Arc::clone(&sent_bytes) };

        let io: Box<dyn DuplexIo> = match tls {
            None => Box::new(socket),
            Some(tls) => Box::new(start_tls(socket, tls, host).await?),
        };
        Ok(Self { io, sent_bytes, received_tls_alert: false })
    }

    pub(super) fn into_inner(self) -> impl AsyncRead + AsyncWrite + Unpin + Send + 'static {
        self.io
    }

    /// Returns the number of bytes written to the socket so far, including those of TLS itself.
    pub(super) fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    /// Sends all bytes. If this fails or is cancelled, the rest may stay in the TLS buffer, and
    /// would go out with the next call.
    pub(super) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.io.write_all(bytes).await?;
        self.io.flush().await
    }

    /// Appends the next bytes to `buffer` and returns their number. Returns 0 if the server has
    /// closed the connection, with or without a TLS `close_notify`.
    pub(super) async fn receive(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        let received = self.io.read_buf(buffer).await;
        match received {
            Ok(length) => Ok(length),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            Err(error) => {
                self.received_tls_alert =
                    matches!(as_tls_error(&error), Some(rustls::Error::AlertReceived(_)));
                Err(error)
            }
        }
    }

    /// Whether the server rejected the TLS session after the handshake. That can happen because a
    /// client finishes its handshake before the server has checked the client's certificate.
    pub(super) fn was_tls_rejected(&self) -> bool {
        self.received_tls_alert
    }

    /// Tries to read without waiting, and returns whether there was nothing: no data, and no end of
    /// the stream. If there is data, one byte of it is lost, so the stream must not be used again.
    pub(super) fn is_quiet(&mut self) -> bool {
        // Reading the socket itself would take TLS messages, such as session tickets, for data.
        // Without `unconstrained`, tokio may postpone the read in favour of other tasks, and
        // waiting data would go unnoticed.
        unconstrained(self.io.read(&mut [0])).now_or_never().is_none()
    }
}

async fn start_tls(
    socket: CountingSocket,
    tls: &TlsSettings,
    host: &str,
) -> Result<tokio_rustls::client::TlsStream<CountingSocket>, String> {
    let name = tls.trust.name.as_deref().unwrap_or(host);
    let server_name = ServerName::try_from(name.to_owned())
        .map_err(|_| format!("{name:?} is no name that a certificate could have"))?;

    let connector = TlsConnector::from(Arc::new(client_config(tls)?));
    let handshake = connector.connect(server_name, socket).await;
    handshake.map_err(|error| describe_handshake_error(&error, name))
}

fn as_tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// The start of the error message for a server whose certificate is not trusted.
const UNTRUSTED_CERTIFICATE_PREFIX: &str = "its certificate is not";

/// Explains why the TLS handshake with the server `name` failed.
fn describe_handshake_error(error: &io::Error, name: &str) -> String {
    let Some(tls_error) = as_tls_error(error) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                "the connection was closed during the TLS handshake".into()
            }
            _ => format!("the connection broke during the TLS handshake: {error}"),
        };
    };

    match tls_error {
        // If the CA was recreated under the same name, the issuer seems to be known but its key
        // differs. rustls then reports `BadSignature` instead of `UnknownIssuer`.
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => {
            format!("{UNTRUSTED_CERTIFICATE_PREFIX} of the authority that is trusted")
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => {
            format!("{UNTRUSTED_CERTIFICATE_PREFIX} for {name}")
        }
        rustls::Error::InvalidMessage(_) => "it does not speak TLS".into(),
        other => format!("no TLS: {other}"),
    }
}

/// A socket that counts the bytes written to it. TLS accepts bytes long before it sends them, so
/// only the socket knows whether any were sent.
struct CountingSocket {
    socket: TcpStream,
    sent_bytes: Arc<AtomicU64>,
}

impl AsyncRead for CountingSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for CountingSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.socket).poll_write(context, bytes);
        if let Poll::Ready(Ok(written)) = result {
            self.sent_bytes.fetch_add(written as u64, Ordering::Relaxed);
        }
        result
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
