//! Decompresses image layers that use gzip or Zstandard. The format is detected from the first
//! bytes, because media types are not always right.

use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::{
    BlockDecodingStrategy, FrameDecoder,
    errors::{FrameDecoderError, ReadFrameHeaderError},
};
use std::io::{self, BufRead, Read};

/// Returns a reader of the layer's uncompressed content. The layer need not be compressed.
pub(super) fn decompressed<'a>(mut layer: impl BufRead + 'a) -> io::Result<Box<dyn Read + 'a>> {
    Ok(match layer.fill_buf()? {
        // The magic number of gzip.
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(layer)),
        // The magic numbers of Zstandard: of a normal frame, and of a skippable one.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Box::new(ZstdFrames { layer, decoder: FrameDecoder::new(), is_in_frame: false })
        }
        _ => Box::new(layer),
    })
}

/// Decodes a series of Zstandard frames. A layer has many frames if the tool that wrote it allows
/// reading only a part of the layer.
struct ZstdFrames<R> {
    layer: R,
    decoder: FrameDecoder,
    /// Whether `decoder` has read the header of a frame.
    is_in_frame: bool,
}

impl<R: BufRead> ZstdFrames<R> {
    /// Advances to the next frame that has content. Returns `false` at the end of the layer.
    fn next_frame(&mut self) -> io::Result<bool> {
        while !self.layer.fill_buf()?.is_empty() {
            match self.decoder.init(&mut self.layer) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    let mut skipped = (&mut self.layer).take(length.into());
                    io::copy(&mut skipped, &mut io::sink())?;
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Ok(false)
    }
}

impl<R: BufRead> Read for ZstdFrames<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if self.is_in_frame && self.decoder.can_collect() > 0 {
                return self.decoder.read(buffer);
            }

            if self.is_in_frame && !self.decoder.is_finished() {
                self.decoder
                    .decode_blocks(&mut self.layer, BlockDecodingStrategy::UptoBlocks(1))
                    .map_err(io::Error::other)?;
            } else {
                self.is_in_frame = self.next_frame()?;
                if !self.is_in_frame {
                    return Ok(0);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::{Compression, write::GzEncoder};
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};
    use std::io::Write as _;

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    fn zstd(content: &[u8]) -> Vec<u8> {
        compress_to_vec(content, CompressionLevel::Fastest)
    }

    #[test]
    fn each_way_gives_the_same_content_also_in_several_pieces() {
        let skipped = [&[0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0][..], b"xyz"].concat();
        for layer in [
            b"one two".to_vec(),
            [gzip(b"one "), gzip(b"two")].concat(),
            [zstd(b"one "), skipped.clone(), zstd(b"two")].concat(),
            [skipped.clone(), zstd(b"one two"), skipped].concat(),
        ] {
            let mut content = String::new();
            decompressed(&layer[..]).unwrap().read_to_string(&mut content).unwrap();
            assert_eq!(content, "one two");
        }
    }

    #[test]
    fn a_layer_that_ends_early_is_an_error() {
        for layer in [gzip(&[7; 9999]), zstd(&[7; 9999])] {
            let mut cut = decompressed(&layer[..layer.len() - 5]).unwrap();
            assert!(cut.read_to_end(&mut Vec::new()).is_err());
        }
    }
}
