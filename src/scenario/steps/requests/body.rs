//! Decodes the body of an HTTP answer.

use super::answer::{Answer, Origin, Status};
use crate::survival::traffic::HttpAnswer;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use std::io::{self, Read};

/// The most bytes of a decoded body.
const LONGEST: u64 = 64 * 1024 * 1024;

/// A body that cannot be decoded leaves its status and its headers to check.
pub(super) fn answer(origin: &Origin, http: HttpAnswer) -> Answer {
    let head = Answer { headers: http.headers, ..origin.answer(Status::Http(http.status), "") };
    let codings = head.header("content-encoding").join(",").to_lowercase();
    match codings.rsplit(',').map(str::trim).try_fold(http.body, decoded) {
        Ok(body) => {
            let text = String::from_utf8_lossy(&body);
            let gap = text
                .contains('\0')
                .then(|| "the body is no text; check its status or a header".into());
            Answer { gap, headers: head.headers, ..origin.answer(head.status, &text) }
        }
        Err(error) => Answer {
            gap: Some(format!(
                "the body cannot be decoded: {error}; send the header Accept-Encoding: identity"
            )),
            ..head
        },
    }
}

fn decoded(body: Vec<u8>, coding: &str) -> io::Result<Vec<u8>> {
    match coding {
        _ if body.is_empty() => Ok(body),
        "" | "identity" => Ok(body),
        "gzip" | "x-gzip" => read(MultiGzDecoder::new(&body[..])),
        "deflate" => read(ZlibDecoder::new(&body[..])),
        _ => Err(io::Error::other(format!("{coding} is not supported"))),
    }
}

fn read(decoder: impl Read) -> io::Result<Vec<u8>> {
    let mut bounded = decoder.take(LONGEST);
    let mut body = Vec::new();
    bounded.read_to_end(&mut body)?;
    if bounded.limit() == 0 { Err(io::Error::other("it has more than 64 MiB")) } else { Ok(body) }
}
