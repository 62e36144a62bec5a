//! A registry as Docker Hub presents it, on loopback: with TLS, tokens, and blobs behind a
//! redirect. Debian's `docker-registry` has the images.

use redis_conformance_testing::registry::Registry;
use serde_json::json;
use std::{
    collections::BTreeMap,
    fs,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::Path,
    sync::{Arc, Mutex},
    thread,
};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivateKeyDer};

const TOKEN: &str = "a-token-of-the-hub";
/// Where blobs are served, without a token.
const STORAGE: &str = "/storage";

/// Says whether a download is cut in half, given its path and how often that was asked for before.
type Cuts = Box<dyn Fn(&str, usize) -> bool + Send + Sync>;

pub(crate) struct Hub {
    /// `127.0.0.1:PORT`.
    pub(crate) host: String,
    /// Takes pushes, and lists the requests that reached it.
    pub(crate) registry: Registry,
    certificate: String,
}

struct Front {
    host: String,
    registry: String,
    tls: Arc<ServerConfig>,
    cuts: Cuts,
    asked: Mutex<BTreeMap<String, usize>>,
}

impl Hub {
    pub(crate) fn start(cuts: impl Fn(&str, usize) -> bool + Send + Sync + 'static) -> Self {
        let own =
            rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
        let tls = ServerConfig::builder_with_provider(redis_conformance_base::tls::provider());
        let tls = tls.with_safe_default_protocol_versions().expect("TLS").with_no_client_auth();
        let tls =
            Arc::new(tls.with_single_cert(vec![own.cert.der().clone()], key).expect("its key"));

        let registry = Registry::start(false);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let host = listener.local_addr().expect("an address").to_string();
        let front = Arc::new(Front {
            host: host.clone(),
            registry: registry.host.clone(),
            tls,
            cuts: Box::new(cuts),
            asked: Mutex::default(),
        });
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let front = Arc::clone(&front);
                thread::spawn(move || front.serve(stream));
            }
        });
        Self { host, registry, certificate: own.cert.pem() }
    }

    /// Writes a config file that makes it the mirror of Docker Hub, and its certificate as
    /// `ca.pem`.
    pub(crate) fn mirror_in(&self, folder: &Path) {
        let config = json!({ "registries": { "mirrors": { "docker.io": format!("https://{}", self.host) } } });
        fs::write(folder.join("redis-conformance.yaml"), config.to_string()).expect("written");
        fs::write(folder.join("ca.pem"), &self.certificate).expect("written");
    }
}

impl Front {
    fn serve(&self, stream: TcpStream) -> io::Result<()> {
        let mut stream = StreamOwned::new(
            ServerConnection::new(Arc::clone(&self.tls)).map_err(io::Error::other)?,
            stream,
        );
        let head: Vec<String> = BufReader::new(&mut stream)
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty())
            .collect();
        let Some((request, headers)) = head.split_first() else { return Ok(()) };
        let mut words = request.split(' ');
        let (method, path) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());

        let response = self.respond(method, path, headers)?;
        let body = 4 + response
            .windows(4)
            .position(|bytes| bytes == b"\r\n\r\n")
            .expect("the end of the head");
        if response.len() > body && (self.cuts)(path, self.count(path)) {
            stream.write_all(&response[..body + (response.len() - body) / 2])?;
        } else {
            stream.write_all(&response)?;
            stream.conn.send_close_notify();
        }
        stream.flush()
    }

    /// Counts a download, and returns how many came before.
    fn count(&self, path: &str) -> usize {
        let mut asked = self.asked.lock().expect("no thread panics");
        let count = asked.entry(path.to_owned()).or_default();
        *count += 1;
        *count - 1
    }

    fn respond(&self, method: &str, path: &str, headers: &[String]) -> io::Result<Vec<u8>> {
        if path.starts_with("/token") {
            return Ok(response(
                "200 OK",
                "Content-Type: application/json",
                &json!({ "token": TOKEN }).to_string(),
            ));
        }
        if let Some(path) = path.strip_prefix(STORAGE) {
            return self.forward(method, path, headers);
        }
        if !headers.iter().any(|header| header.ends_with(&format!("Bearer {TOKEN}"))) {
            let challenge = format!(
                "WWW-Authenticate: Bearer realm=\"https://{}/token\",service=\"hub\"",
                self.host
            );
            return Ok(response("401 Unauthorized", &challenge, ""));
        }
        if path.contains("/blobs/") {
            return Ok(response(
                "307 Temporary Redirect",
                &format!("Location: {STORAGE}{path}"),
                "",
            ));
        }
        self.forward(method, path, headers)
    }

    fn forward(&self, method: &str, path: &str, headers: &[String]) -> io::Result<Vec<u8>> {
        let mut registry = TcpStream::connect(&self.registry)?;
        write!(
            registry,
            "{method} {path} HTTP/1.1\r\nConnection: close\r\n{}\r\n\r\n",
            headers.join("\r\n")
        )?;
        let mut response = Vec::new();
        registry.read_to_end(&mut response)?;
        Ok(response)
    }
}

fn response(status: &str, header: &str, body: &str) -> Vec<u8> {
    format!(
        "HTTP/1.1 {status}\r\nConnection: close\r\n{header}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .into_bytes()
}
