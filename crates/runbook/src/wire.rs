//! The protocol between a built-in tool and the harness, over a Unix socket.
//!
//! The client sends one line of JSON that describes the call. After that, both sides send frames.
//! A frame is a tag byte, a length of four big-endian bytes, and that many bytes of content.

use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::PathBuf};

/// The environment variable that gives the client the path of the harness's socket.
pub(super) const SOCKET_VARIABLE: &str = "REDIS_CONFORMANCE_KUBECTL";
/// The file name of the socket.
pub(super) const SOCKET_FILE: &str = "kubectl.sock";
/// The maximum length of a frame's content, in bytes. A longer frame is invalid.
pub(super) const MAX_FRAME_LENGTH: usize = 1 << 20;
/// The number of bytes before a frame's content: the tag and the length.
pub(super) const HEAD_LENGTH: usize = 5;

/// The first line of a call, as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct CallHeader {
    /// The name by which the client was called.
    pub(super) program: String,
    /// The arguments, without the program's name.
    pub(super) argv: Vec<String>,
    /// The caller's working directory, against which relative paths are resolved.
    pub(super) cwd: PathBuf,
    /// The caller's umask. The harness needs it because it creates files on the caller's behalf.
    pub(super) umask: u32,
    /// The caller's environment.
    pub(super) variables: BTreeMap<String, String>,
}

/// The type of a frame. Its value is the frame's first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum FrameTag {
    /// To the harness: a chunk of standard input. An empty chunk ends the input.
    Input = b'i',
    /// To the caller: a request for standard input. The client reads none before this request,
    /// because the input may belong to the next command of a script.
    WantInput = b'w',
    /// To the caller: standard output.
    Out = b'o',
    /// To the caller: standard error.
    Err = b'e',
    /// To the caller: the exit code, as one byte. This is the last frame.
    Exit = b'x',
}

const TAGS: [FrameTag; 5] =
    [FrameTag::Input, FrameTag::WantInput, FrameTag::Out, FrameTag::Err, FrameTag::Exit];

/// Encodes the bytes before a frame's content. `length` must not exceed [`MAX_FRAME_LENGTH`].
pub(super) fn encode_head(tag: FrameTag, length: usize) -> [u8; HEAD_LENGTH] {
    let [a, b, c, d] = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();
    [tag as u8, a, b, c, d]
}

/// Decodes a frame's tag and content length. Returns `None` if either is invalid.
pub(super) fn decode_head([byte, a, b, c, d]: [u8; HEAD_LENGTH]) -> Option<(FrameTag, usize)> {
    let tag = TAGS.into_iter().find(|tag| *tag as u8 == byte)?;
    let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).ok()?;
    (length <= MAX_FRAME_LENGTH).then_some((tag, length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_is_read_as_it_was_written() {
        for tag in TAGS {
            assert_eq!(decode_head(encode_head(tag, 4711)), Some((tag, 4711)));
        }
        assert_eq!(decode_head(*b"q\0\0\0\0"), None);
        assert_eq!(decode_head(encode_head(FrameTag::Out, MAX_FRAME_LENGTH + 1)), None);
    }
}
