//! Fuzzes the framing of serial lines and sockets: the frames do not depend on the pieces in which their bytes arrive,
//! the buffer stays small, and a message that is written is read back.
//!
//! The first byte of an input chooses the framing, and the second the sizes of the pieces.

#![no_main]

#[allow(dead_code, reason = "the readers use more of the module")]
#[path = "../../nodes/site/src/frames/framing/mod.rs"]
mod framing;

use std::sync::LazyLock;

use framing::{Frame, FrameEnd, FrameSplitter, Framing};
use kailash_core::{Value, from_value};
use libfuzzer_sys::fuzz_target;

const MAX_BYTES: usize = 24;
/// More than the marks, the count and the checksum of any framing below.
const MAX_OVERHEAD: usize = 32;

const CONFIGS: [&str; 16] = [
    r#""lines""#,
    r#""syslog""#,
    r#"{"delimiter": "aab"}"#,
    r#"{"length": 3}"#,
    r#"{"length_prefix": 1}"#,
    r#"{"length_prefix": 4, "checksum": "crc16_xmodem"}"#,
    r#"{"pause": 1, "start": "ab", "checksum": "crc16_modbus", "trailer": "!"}"#,
    r#"{"start": "\u0002", "delimiter": "\u0003"}"#,
    r#"{"start": "\u0002", "delimiter": "\u0003", "checksum": "xor"}"#,
    r#"{"delimiter": "\u0003", "checksum": "xor"}"#,
    r#"{"start": "$", "delimiter": "*", "checksum": "xor", "checksum_covers": "message", "checksum_hex": true, "trailer": "\r\n"}"#,
    r#"{"start": ":", "checksum": "negative_sum", "checksum_hex": true}"#,
    r#"{"start": "aba", "delimiter": "ba", "checksum": "sum", "checksum_before_delimiter": true}"#,
    r#"{"start": "aa", "length": 2, "checksum": "sum", "checksum_covers": "frame"}"#,
    r#"{"start": "U", "length_prefix": 1, "checksum": "crc16_ccitt", "trailer": "U"}"#,
    r#"{"start": "U", "length_prefix": 2}"#,
];

static FRAMINGS: LazyLock<[Framing; CONFIGS.len()]> = LazyLock::new(|| {
    CONFIGS.map(|config| from_value(&Value::from_json(config).expect("it is JSON")).expect("it is a framing"))
});

/// The bytes of a frame, with the code of its damage.
type FrameSummary = (Vec<u8>, Option<String>);

/// Returns the frames of `bytes`, which arrive in pieces of the `sizes` in turn.
fn split(framing: &Framing, mut bytes: &[u8], sizes: &[usize]) -> Vec<FrameSummary> {
    let mut splitter = FrameSplitter::new(framing.clone(), MAX_BYTES);
    let mut frames = Vec::new();
    for size in sizes.iter().cycle() {
        if bytes.is_empty() {
            break;
        }
        let (piece, rest) = bytes.split_at(bytes.len().min(*size));
        bytes = rest;

        splitter.push(piece);
        frames.extend(std::iter::from_fn(|| splitter.next_frame()));
        assert!(splitter.pending().len() <= MAX_BYTES + MAX_OVERHEAD);
    }
    frames.extend(splitter.end_frame(FrameEnd::Silence));

    let summarize =
        |frame: Frame| (frame.content.to_vec(), frame.damage.map(|error| error.code().to_owned()));
    frames.into_iter().map(summarize).collect()
}

fuzz_target!(|input: &[u8]| {
    let [choice, sizes, bytes @ ..] = input else { return };
    let framing = &FRAMINGS[usize::from(*choice) % FRAMINGS.len()];
    let sizes = [usize::from(sizes >> 4) + 1, usize::from(sizes & 0xF) + 1];

    let frames = split(framing, bytes, &[usize::MAX]);
    assert_eq!(split(framing, bytes, &[1]), frames);
    assert_eq!(split(framing, bytes, &sizes), frames);
    assert!(frames.iter().all(|(content, damage)| damage.is_some() || content.len() <= MAX_BYTES));

    // The count of syslog is recognized only before a priority.
    let message = &bytes[..bytes.len().min(MAX_BYTES)];
    if message.is_empty() || (*framing == Framing::syslog() && !message.starts_with(b"<")) {
        return;
    }
    if let Ok(frame) = framing.wrap(message) {
        assert_eq!(split(framing, &frame, &sizes), [(message.to_vec(), None)]);
    }
});
