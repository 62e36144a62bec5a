//! The ways in which layers are compressed. It looks at the content, because media types are not
//! always right, and knows nothing of archives.

use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::{
    BlockDecodingStrategy, FrameDecoder,
    errors::{FrameDecoderError, ReadFrameHeaderError},
};
use std::io::{self, BufRead, Read};

/// What is in a layer, with or without compression.
pub(super) fn decompressed<'a>(mut layer: impl BufRead + 'a) -> io::Result<Box<dyn Read + 'a>> {
    Ok(match layer.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(layer)),
        // The second is a frame to skip.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Box::new(Frames { layer, decoder: FrameDecoder::new(), within: false })
        }
        _ => Box::new(layer),
    })
}

/// Zstandard, frame by frame: tools that let parts of a layer be read write many.
struct Frames<R> {
    layer: R,
    decoder: FrameDecoder,
    within: bool,
}

impl<R: BufRead> Frames<R> {
    /// Goes to the next frame with content, if there is one.
    fn next_frame(&mut self) -> io::Result<bool> {
        while !self.layer.fill_buf()?.is_empty() {
            match self.decoder.init(&mut self.layer) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    io::copy(&mut (&mut self.layer).take(length.into()), &mut io::sink())?;
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Ok(false)
    }
}

impl<R: BufRead> Read for Frames<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if self.within && self.decoder.can_collect() > 0 {
                return self.decoder.read(buffer);
            }
            if self.within && !self.decoder.is_finished() {
                self.decoder
                    .decode_blocks(&mut self.layer, BlockDecodingStrategy::UptoBlocks(1))
                    .map_err(io::Error::other)?;
            } else {
                self.within = self.next_frame()?;
                if !self.within {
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
