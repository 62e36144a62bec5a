use super::{
    super::wire::{Tls, TlsVerification},
    *,
};
use std::time::Duration;
use tokio::{
    net::TcpListener,
    time::{Instant, timeout_at},
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, pki_types::PrivateKeyDer},
    server::TlsStream,
};

const NAME: &str = "redis.test";

/// Both ends of a connection over TLS.
async fn connected() -> (Transport, TlsStream<TcpStream>) {
    let certified = rcgen::generate_simple_self_signed([NAME.to_owned()]).expect("a certificate");
    let key = PrivateKeyDer::try_from(certified.signing_key.serialize_der()).expect("its key");
    let config = ServerConfig::builder_with_provider(redis_conformance_base::tls::provider())
        .with_safe_default_protocol_versions();
    let config = config
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(vec![certified.cert.der().clone()], key);
    let acceptor = TlsAcceptor::from(Arc::new(config.expect("a server")));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let socket =
        TcpStream::connect(listener.local_addr().expect("an address")).await.expect("connects");
    let (accepted, _) = listener.accept().await.expect("a client");
    let trust = Tls { authority: certified.cert.pem(), name: Some(NAME.into()) };
    let tls = TlsSettings { trust, verify: TlsVerification::Full, identity: None };
    let (stream, server) =
        tokio::join!(Transport::new(socket, Some(&tls), "127.0.0.1"), acceptor.accept(accepted));
    (stream.expect("shakes hands"), server.expect("shakes hands"))
}

#[tokio::test]
async fn what_waits_within_tls_has_not_left() {
    let (mut stream, _deaf) = connected().await;
    let until = || Instant::now() + Duration::from_millis(200);
    let before = stream.sent_bytes();
    // Far more than both kernels take.
    assert!(
        timeout_at(until(), stream.send(&vec![b'x'; 64 << 20])).await.is_err(),
        "nobody reads it"
    );
    let full = stream.sent_bytes();
    assert!(full > before, "a part of it has left");
    assert!(timeout_at(until(), stream.send(b"more")).await.is_err(), "nobody reads it");
    assert_eq!(stream.sent_bytes(), full, "TLS may have taken it, the socket has not");
}

#[tokio::test]
async fn only_words_and_an_end_of_the_other_side_break_the_quiet() {
    let (mut stream, mut server) = connected().await;
    stream.send(b"ping").await.expect("sends");
    let mut heard = [0; 4];
    server.read_exact(&mut heard).await.expect("hears");
    server.write_all(b"pong").await.expect("sends");
    server.flush().await.expect("sends");
    let mut said = Vec::new();
    while said.len() < 4 {
        stream.receive(&mut said).await.expect("hears");
    }
    // What TLS itself says after a handshake has come before that, and is nothing.
    assert!(said == b"pong" && stream.is_quiet());
    // Without a farewell, as when a process is killed.
    drop(server);
    while stream.is_quiet() {
        tokio::task::yield_now().await;
    }
    assert_eq!(stream.receive(&mut said).await.expect("an end is no error"), 0);
}
