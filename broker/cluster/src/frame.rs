//! Peer link framing: `[u32 length][u8 kind][u64 id][u8 version][body]`, little endian. The length
//! excludes itself. The version is the link's, and is omitted in the handshake. Pure.

use bytes::{Buf, Bytes, BytesMut};

use super::version::NAMED_IN_FRAMES;

/// Maximum frame body size. Larger data, such as a snapshot, is split across frames.
pub const FRAME_BODY_BYTES_MAX: usize = 8 << 20;

/// Bytes of kind and id.
const KIND_AND_ID_BYTES: usize = 9;

/// Bytes between the length field and the body.
const fn header_bytes(version: u16) -> usize {
    if version < NAMED_IN_FRAMES { KIND_AND_ID_BYTES } else { KIND_AND_ID_BYTES + 1 }
}

/// Frame type codes, which select the handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FrameKind;

impl FrameKind {
    /// Opens a link. Sent by both sides.
    pub const HELLO: u8 = 0;
    /// Rejects a HELLO; the body is the reason.
    pub const REFUSED: u8 = 1;
    /// Asks for a PONG.
    pub const PING: u8 = 2;
    /// Answers a PING.
    pub const PONG: u8 = 3;
    /// A successful response.
    pub const ANSWER: u8 = 4;
    /// An error response; the body is the reason.
    pub const FAILURE: u8 = 5;
    /// First kind reserved for Raft.
    pub const CONSENSUS_FIRST: u8 = 16;
    /// A part of a Raft snapshot.
    pub const SNAPSHOT_PART: u8 = Self::CONSENSUS_FIRST + 3;
    /// Last kind reserved for Raft.
    pub const CONSENSUS_LAST: u8 = 31;
    /// First kind reserved for the hub: messages, subscription interest and client ID claims.
    pub const HUB_FIRST: u8 = 32;
    /// A broker's statistics, for cluster totals. Ignored by brokers that do not support it.
    pub const TOTALS: u8 = 64;
    /// Kicks users, or lists their connections, for `$CONTROL`.
    pub const CONTROL: u8 = 65;
    /// Requests a broker's part of an admin API response.
    pub const ADMIN: u8 = 66;
    /// A broker's free disk space. Ignored by brokers that do not support it.
    pub const DISK: u8 = 80;
}

/// A received frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Frame {
    /// The frame type.
    pub kind: u8,
    /// Matches a response to its request; 0 for one-way frames.
    pub id: u64,
    /// The payload.
    pub body: Bytes,
}

/// A malformed frame, which makes the link unusable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    /// The length field is out of range.
    #[error("peer sent a frame of {bytes} bytes, which is outside {min}..={max}")]
    Length {
        /// The declared length.
        bytes: usize,
        /// The minimum length.
        min: usize,
        /// The maximum length.
        max: usize,
    },
    /// The frame's version differs from the link's.
    #[error("peer sent a frame of version {found} on a link of version {agreed}")]
    Version {
        /// The frame's version.
        found: u16,
        /// The negotiated version.
        agreed: u16,
    },
}

/// Appends a frame of a link of this version to `out`.
pub(crate) fn append_frame(out: &mut Vec<u8>, version: u16, kind: u8, id: u64, body: &[u8]) {
    debug_assert!(body.len() <= FRAME_BODY_BYTES_MAX, "invariant: callers check the length");
    let length = (header_bytes(version) + body.len()) as u32;
    out.reserve(4 + length as usize);
    out.extend_from_slice(&length.to_le_bytes());
    out.push(kind);
    out.extend_from_slice(&id.to_le_bytes());
    if version >= NAMED_IN_FRAMES {
        out.push(version as u8);
    }
    out.extend_from_slice(body);
}

/// Splits the first frame off `input`; `None` if it is still incomplete.
///
/// `body_bytes_max` is smaller than [`FRAME_BODY_BYTES_MAX`] until the peer is known.
pub(crate) fn split_frame(
    input: &mut BytesMut,
    version: u16,
    body_bytes_max: usize,
) -> Result<Option<Frame>, FrameError> {
    let Some(prefix) = input.first_chunk::<4>() else { return Ok(None) };
    let bytes = u32::from_le_bytes(*prefix) as usize;
    let min = header_bytes(version);
    let max = min + body_bytes_max;
    if bytes < min || bytes > max {
        return Err(FrameError::Length { bytes, min, max });
    }
    if input.len() < 4 + bytes {
        input.reserve(4 + bytes - input.len());
        return Ok(None);
    }
    let mut frame = input.split_to(4 + bytes).freeze();
    frame.advance(4);
    let kind = frame.get_u8();
    let id = frame.get_u64_le();
    if version >= NAMED_IN_FRAMES {
        let found = u16::from(frame.get_u8());
        if found != version {
            return Err(FrameError::Version { found, agreed: version });
        }
    }
    Ok(Some(Frame { kind, id, body: frame }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_round_trip_however_the_input_is_split() {
        for version in [1, 2] {
            let mut bytes = Vec::new();
            append_frame(&mut bytes, version, 40, 7, b"abc");
            append_frame(&mut bytes, version, 41, u64::MAX, b"");
            for cut in 0..bytes.len() {
                let mut input = BytesMut::new();
                let mut frames = Vec::new();
                for part in [&bytes[..cut], &bytes[cut..]] {
                    input.extend_from_slice(part);
                    while let Some(frame) = split_frame(&mut input, version, 16).unwrap() {
                        frames.push((frame.kind, frame.id, frame.body.to_vec()));
                    }
                }
                assert_eq!(frames, [(40, 7, b"abc".to_vec()), (41, u64::MAX, Vec::new())]);
                assert!(input.is_empty());
            }
        }
    }

    #[test]
    fn a_length_out_of_range_is_an_error_before_anything_is_allocated() {
        for (version, length) in [(1, 0u32), (1, 8), (1, 26), (2, 9), (2, 27), (2, u32::MAX)] {
            let mut input = BytesMut::from(&length.to_le_bytes()[..]);
            assert!(split_frame(&mut input, version, 16).is_err(), "{version} {length}");
            assert_eq!(input.len(), 4);
        }
    }

    #[test]
    fn a_handshake_frame_keeps_its_encoding_and_later_frames_carry_their_version() {
        let mut bytes = Vec::new();
        append_frame(&mut bytes, 1, 40, 7, b"a");
        assert_eq!(bytes, [10, 0, 0, 0, 40, 7, 0, 0, 0, 0, 0, 0, 0, b'a']);
        bytes.clear();
        append_frame(&mut bytes, 2, 40, 7, b"a");
        assert_eq!(bytes, [11, 0, 0, 0, 40, 7, 0, 0, 0, 0, 0, 0, 0, 2, b'a']);
        bytes[13] = 3;
        let error = split_frame(&mut BytesMut::from(&bytes[..]), 2, 16).unwrap_err();
        assert_eq!(error, FrameError::Version { found: 3, agreed: 2 });
    }
}
