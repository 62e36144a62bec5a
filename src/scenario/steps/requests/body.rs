//! Decodes the body of an HTTP answer.

use super::answer::{AnswerSource, AnswerStatus, RequestAnswer};
use crate::survival::traffic::HttpAnswer;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use std::io::{self, Read};

const MAX_DECODED_BYTES: u64 = 64 * 1024 * 1024;

/// Converts an HTTP response to an answer. If the body cannot be decoded, steps can still check the
/// status and the headers.
pub(super) fn to_answer(origin: &AnswerSource, http: HttpAnswer) -> RequestAnswer {
    let head = RequestAnswer {
        headers: http.headers,
        ..origin.answer(AnswerStatus::Http(http.status), "")
    };

    // The header lists the codings in the order in which they were applied.
    let codings = head.header("content-encoding").join(",").to_lowercase();
    let body = match codings.rsplit(',').map(str::trim).try_fold(http.body, decode) {
        Ok(body) => body,
        Err(error) => {
            let reason = format!(
                "the body cannot be decoded: {error}; send the header Accept-Encoding: identity"
            );
            return RequestAnswer { incomplete_reason: Some(reason), ..head };
        }
    };

    let text = String::from_utf8_lossy(&body);
    let mut answer = RequestAnswer { headers: head.headers, ..origin.answer(head.status, &text) };
    if text.contains('\0') {
        answer.incomplete_reason = Some("the body is no text; check its status or a header".into());
    }
    answer
}

/// Undoes one coding of the header `Content-Encoding`.
fn decode(body: Vec<u8>, coding: &str) -> io::Result<Vec<u8>> {
    if body.is_empty() {
        return Ok(body);
    }
    match coding {
        "" | "identity" => Ok(body),
        "gzip" | "x-gzip" => read_bounded(MultiGzDecoder::new(&body[..])),
        "deflate" => read_bounded(ZlibDecoder::new(&body[..])),
        _ => Err(io::Error::other(format!("{coding} is not supported"))),
    }
}

fn read_bounded(decoder: impl Read) -> io::Result<Vec<u8>> {
    let mut bounded = decoder.take(MAX_DECODED_BYTES);
    let mut body = Vec::new();
    bounded.read_to_end(&mut body)?;
    if bounded.limit() == 0 {
        return Err(io::Error::other("it has more than 64 MiB"));
    }
    Ok(body)
}
