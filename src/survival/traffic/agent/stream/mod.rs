//! The bytes of one connection, with TLS or without, and whether any of them have left; it knows
//! nothing of Redis.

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

/// A connection over which bytes go both ways.
pub(super) struct Stream {
    both: Box<dyn Both>,
    left: Arc<AtomicU64>,
    refused: bool,
}

trait Both: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Both for T {}

impl Stream {
    /// Over a socket that is connected. With TLS it first makes sure whom it speaks to: `host`,
    /// unless another name is to be expected. The error says why not; nothing but TLS' own first
    /// words was sent then.
    pub(super) async fn over(
        socket: TcpStream,
        tls: Option<&TlsSettings>,
        host: &str,
    ) -> Result<Self, String> {
        let left = Arc::new(AtomicU64::new(0));
        let socket = Counted { socket, left: Arc::clone(&left) };
        let both: Box<dyn Both> = match tls {
            None => Box::new(socket),
            Some(tls) => {
                let name = tls.trust.name.as_deref().unwrap_or(host);
                let server = ServerName::try_from(name.to_owned())
                    .map_err(|_| format!("{name:?} is no name that a certificate could have"))?;
                let connector = TlsConnector::from(Arc::new(client_config(tls)?));
                Box::new(
                    connector
                        .connect(server, socket)
                        .await
                        .map_err(|error| refusal(&error, name))?,
                )
            }
        };
        Ok(Self { both, left, refused: false })
    }

    pub(super) fn into_inner(self) -> impl AsyncRead + AsyncWrite + Unpin + Send + 'static {
        self.both
    }

    /// How many bytes have left so far, those of TLS itself among them.
    pub(super) fn left(&self) -> u64 {
        self.left.load(Ordering::Relaxed)
    }

    /// Sends all of it. After an error, or dropped on its way, the rest may wait within TLS and
    /// would go with whatever is sent next.
    pub(super) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.both.write_all(bytes).await?;
        self.both.flush().await
    }

    /// Adds what comes next; nothing where the other side has closed the connection, with a
    /// farewell or without.
    pub(super) async fn receive(&mut self, into: &mut Vec<u8>) -> io::Result<usize> {
        let received = self.both.read_buf(into).await;
        match received {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            Err(error) => {
                self.refused = matches!(cause(&error), Some(rustls::Error::AlertReceived(_)));
                Err(error)
            }
            received => received,
        }
    }

    /// Whether the other side has refused TLS after all. A client has shaken hands before the
    /// server has looked at what it showed.
    pub(super) fn is_refused(&self) -> bool {
        self.refused
    }

    /// Whether nothing has come that was not read: neither bytes nor an end.
    pub(super) fn is_quiet(&mut self) -> bool {
        // Through TLS, whose own messages are no words of the other side; and never put off in
        // favour of other tasks.
        unconstrained(self.both.read(&mut [0])).now_or_never().is_none()
    }
}

fn cause(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// What a client says of a server that it does not trust, before the reason.
pub(in crate::survival::traffic) const DISTRUSTED: &str = "its certificate is not";

/// Why a handshake came to nothing.
fn refusal(error: &io::Error, name: &str) -> String {
    let Some(cause) = cause(error) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                "the connection was closed during the TLS handshake".into()
            }
            _ => format!("the connection broke during the TLS handshake: {error}"),
        };
    };
    match cause {
        // The second where an authority was recreated under the same name.
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => {
            format!("{DISTRUSTED} of the authority that is trusted")
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => {
            format!("{DISTRUSTED} for {name}")
        }
        rustls::Error::InvalidMessage(_) => "it does not speak TLS".into(),
        other => format!("no TLS: {other}"),
    }
}

/// A socket that counts what it has taken: TLS accepts bytes long before it sends them, so that
/// only here can be seen whether one has left.
struct Counted {
    socket: TcpStream,
    left: Arc<AtomicU64>,
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for Counted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let taken = Pin::new(&mut self.socket).poll_write(context, bytes);
        if let Poll::Ready(Ok(taken)) = taken {
            self.left.fetch_add(taken as u64, Ordering::Relaxed);
        }
        taken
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
