//! Stands for MinIO: the folders of a folder are its buckets, and a client must sign with the right
//! key to see them.
//!
//! It is started as MinIO is: `server [--address :PORT] FOLDER`, with `MINIO_ROOT_USER` and
//! `MINIO_ROOT_PASSWORD`; port 9000 if none is given. It lists buckets and does nothing else: that
//! is all that tenants ask for.

pub(super) mod signature;

use crate::base::time::rfc3339;
use anyhow::{Context as _, bail};
use axum::{
    extract::Request,
    http::{Method, StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse as _, Response},
};
use signature::Account;
use std::{env, fs, io, path::Path, sync::Arc};

const USAGE: &str = "usage: minio server [--address :PORT] FOLDER";

/// Serves the folder that the arguments name.
pub(super) async fn serve(arguments: Vec<String>) -> anyhow::Result<()> {
    let (port, folder) = match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["server", folder] => (9000, *folder),
        ["server", "--address", address, folder] => {
            (address.trim_start_matches(':').parse().context(USAGE)?, *folder)
        }
        _ => bail!(USAGE),
    };
    let key = |name: &str| env::var(name).with_context(|| format!("{name} is not set"));
    let keys: Arc<(String, String)> =
        Arc::new((key("MINIO_ROOT_USER")?, key("MINIO_ROOT_PASSWORD")?));
    let folder: Arc<Path> = Path::new(folder).into();
    buckets(&folder).with_context(|| format!("{} cannot be served", folder.display()))?;
    let answer = move |request: Request| {
        let (keys, folder) = (Arc::clone(&keys), Arc::clone(&folder));
        async move { answered(&Account { name: &keys.0, secret: &keys.1 }, &folder, &request) }
    };
    crate::plan::example_server::answer(port, axum::Router::new().fallback(answer)).await
}

fn answered(account: &Account<'_>, folder: &Path, request: &Request) -> Response {
    if !account.has_signed(request.method(), request.uri(), request.headers()) {
        return refused(
            StatusCode::FORBIDDEN,
            "AccessDenied",
            "The request is not signed with this store's key.",
        );
    }
    if (request.method(), request.uri().path()) != (&Method::GET, "/") {
        return refused(
            StatusCode::NOT_IMPLEMENTED,
            "NotImplemented",
            "This store only lists its buckets.",
        );
    }
    match buckets(folder) {
        // Clients expect an owner, as every real store has one.
        Ok(buckets) => xml(
            StatusCode::OK,
            &format!(
                "<ListAllMyBucketsResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Owner><ID>tenant</ID>\
                 <DisplayName>tenant</DisplayName></Owner><Buckets>{buckets}</Buckets></ListAllMyBucketsResult>"
            ),
        ),
        Err(error) => {
            refused(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", &error.kind().to_string())
        }
    }
}

/// Each folder whose name a bucket may have, in the order of names.
fn buckets(folder: &Path) -> io::Result<String> {
    let mut buckets = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (name, metadata) = (entry.file_name(), entry.metadata()?);
        let allowed = |letter: char| {
            letter.is_ascii_lowercase() || letter.is_ascii_digit() || matches!(letter, '.' | '-')
        };
        if let Some(name) =
            name.to_str().filter(|name| name.chars().all(allowed) && metadata.is_dir())
        {
            let made = rfc3339(metadata.modified()?);
            buckets.push(format!(
                "<Bucket><Name>{name}</Name><CreationDate>{made}</CreationDate></Bucket>"
            ));
        }
    }
    buckets.sort();
    Ok(buckets.concat())
}

fn refused(status: StatusCode, code: &str, message: &str) -> Response {
    xml(status, &format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

fn xml(status: StatusCode, body: &str) -> Response {
    (
        status,
        [(CONTENT_TYPE, "application/xml")],
        format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{body}"),
    )
        .into_response()
}
