//! Computes the hash slot of a key in Redis Cluster.

const SLOT_COUNT: u16 = 16384;
const CRC16_POLYNOMIAL: u16 = 0x1021;

/// Returns the slot of a key: the CRC16 (XMODEM) of its hash tag, or of the whole key if it has no
/// tag, modulo 16384.
#[must_use]
pub fn slot_of(key: &str) -> u16 {
    let hashed_part = hash_tag(key).unwrap_or(key);
    crc16(hashed_part.as_bytes()) % SLOT_COUNT
}

/// Returns the text between the first `{` and the next `}`, unless it is empty.
fn hash_tag(key: &str) -> Option<&str> {
    let (_, after_brace) = key.split_once('{')?;
    let (tag, _) = after_brace.split_once('}')?;
    if tag.is_empty() { None } else { Some(tag) }
}

fn crc16(bytes: &[u8]) -> u16 {
    let mut crc: u16 = 0;
    for &byte in bytes {
        crc ^= u16::from(byte) << 8;
        for _ in 0..8 {
            let top_bit_is_set = crc & 0x8000 != 0;
            crc <<= 1;
            if top_bit_is_set {
                crc ^= CRC16_POLYNOMIAL;
            }
        }
    }
    crc
}
