//! Decodes the body of the response to an HTTP request that a step has sent, and turns the response
//! into a [`RequestAnswer`], which later steps check.

use super::answer::{AnswerSource, AnswerStatus, RequestAnswer};
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use mime::Mime;
use redis_conformance_base::text;
use redis_conformance_traffic::HttpAnswer;
use std::io::{self, Read};

const MAX_DECODED_BYTES: u64 = 64 * 1024 * 1024;

/// Converts an HTTP response to an answer. `source` describes the request. If the body cannot be
/// decoded, steps can still check the status and the headers.
pub(super) fn to_answer(source: &AnswerSource, response: HttpAnswer) -> RequestAnswer {
    let without_body = RequestAnswer {
        headers: response.headers,
        ..source.text_answer(AnswerStatus::Http(response.status), "")
    };

    // The header lists the codings in the order in which they were applied.
    let codings = without_body.header("content-encoding").join(",").to_lowercase();
    let body = match codings.rsplit(',').map(str::trim).try_fold(response.body, decode) {
        Ok(body) => body,
        Err(error) => {
            let reason = format!(
                "the body cannot be decoded: {error}; send the header Accept-Encoding: identity"
            );
            return RequestAnswer { incomplete_reason: Some(reason), ..without_body };
        }
    };

    let text = text::in_charset(&body, &charset(&without_body).unwrap_or_default());
    let mut answer = RequestAnswer {
        headers: without_body.headers,
        ..source.text_answer(without_body.status, &text)
    };
    if text.contains('\0') {
        answer.incomplete_reason = Some("the body is no text; check its status or a header".into());
    }
    answer
}

/// Returns the charset that the header `Content-Type` names.
fn charset(answer: &RequestAnswer) -> Option<String> {
    let media_type: Mime = answer.header("content-type").first()?.parse().ok()?;
    Some(media_type.get_param(mime::CHARSET)?.to_string())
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

/// Reads all that the decoder gives. Fails if that reaches [`MAX_DECODED_BYTES`].
fn read_bounded(decoder: impl Read) -> io::Result<Vec<u8>> {
    let mut bounded = decoder.take(MAX_DECODED_BYTES);
    let mut body = Vec::new();
    bounded.read_to_end(&mut body)?;
    if bounded.limit() == 0 {
        return Err(io::Error::other("it has more than 64 MiB"));
    }
    Ok(body)
}
