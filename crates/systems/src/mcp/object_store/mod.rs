//! An example server that stands in for MinIO. Each subfolder of its data folder is a bucket, and a
//! client must sign its request with the right key to list them.
//!
//! It is started like MinIO: `server [--address :PORT] FOLDER`, with `MINIO_ROOT_USER` and
//! `MINIO_ROOT_PASSWORD`. The default port is 9000. It can only list buckets, because the example
//! MCP server needs nothing else for its tenants.

pub(super) mod signature;

use anyhow::{Context as _, bail};
use axum::{
    extract::Request,
    http::{Method, StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse as _, Response},
};
use redis_conformance_base::time::rfc3339;
use signature::S3Account;
use std::{
    env, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

const USAGE: &str = "usage: minio server [--address :PORT] FOLDER";
const DEFAULT_PORT: u16 = 9000;

/// Serves the folder that the arguments name.
pub(super) async fn serve(arguments: Vec<String>) -> anyhow::Result<()> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (port, folder) = match arguments[..] {
        ["server", folder] => (DEFAULT_PORT, folder),
        ["server", "--address", address, folder] => {
            let port = address.trim_start_matches(':').parse::<u16>().context(USAGE)?;
            (port, folder)
        }
        _ => bail!(USAGE),
    };

    let store = Arc::new(ObjectStore {
        user: required_variable("MINIO_ROOT_USER")?,
        password: required_variable("MINIO_ROOT_PASSWORD")?,
        folder: PathBuf::from(folder),
    });
    // Fail at the start if the folder cannot be read.
    buckets_as_xml(&store.folder)
        .with_context(|| format!("{} cannot be served", store.folder.display()))?;

    let handler = move |request: Request| {
        let store = Arc::clone(&store);
        async move { store.respond(&request) }
    };
    redis_conformance_plan::example_server::serve_routes(
        port,
        axum::Router::new().fallback(handler),
    )
    .await
}

fn required_variable(name: &str) -> anyhow::Result<String> {
    env::var(name).with_context(|| format!("{name} is not set"))
}

/// The only account, and the folder that holds its buckets.
struct ObjectStore {
    user: String,
    password: String,
    folder: PathBuf,
}

impl ObjectStore {
    fn respond(&self, request: &Request) -> Response {
        let account = S3Account { access_key_id: &self.user, secret: &self.password };
        if !account.has_signed(request.method(), request.uri(), request.headers()) {
            return error_response(
                StatusCode::FORBIDDEN,
                "AccessDenied",
                "The request is not signed with this store's key.",
            );
        }

        let lists_buckets = request.method() == Method::GET && request.uri().path() == "/";
        if !lists_buckets {
            return error_response(
                StatusCode::NOT_IMPLEMENTED,
                "NotImplemented",
                "This store only lists its buckets.",
            );
        }

        match buckets_as_xml(&self.folder) {
            Ok(buckets) => {
                // Clients expect an owner, as every real store has one.
                let body = format!(
                    "<ListAllMyBucketsResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
                     <Owner><ID>tenant</ID><DisplayName>tenant</DisplayName></Owner>\
                     <Buckets>{buckets}</Buckets></ListAllMyBucketsResult>"
                );
                xml_response(StatusCode::OK, &body)
            }
            Err(error) => {
                let message = error.kind().to_string();
                error_response(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", &message)
            }
        }
    }
}

/// Returns a `<Bucket>` element for each subfolder that has a valid bucket name, sorted by name.
fn buckets_as_xml(folder: &Path) -> io::Result<String> {
    let mut buckets = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let file_name = entry.file_name();
        let metadata = entry.metadata()?;
        let Some(name) = file_name.to_str() else { continue };

        if metadata.is_dir() && name.chars().all(is_allowed_in_bucket_name) {
            let created = rfc3339(metadata.modified()?);
            buckets.push(format!(
                "<Bucket><Name>{name}</Name><CreationDate>{created}</CreationDate></Bucket>"
            ));
        }
    }

    buckets.sort();
    Ok(buckets.concat())
}

fn is_allowed_in_bucket_name(letter: char) -> bool {
    matches!(letter, 'a'..='z' | '0'..='9' | '.' | '-')
}

fn error_response(status: StatusCode, code: &str, message: &str) -> Response {
    xml_response(status, &format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

fn xml_response(status: StatusCode, body: &str) -> Response {
    let document = format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{body}");
    (status, [(CONTENT_TYPE, "application/xml")], document).into_response()
}
