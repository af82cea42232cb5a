//! Fuzzes what reads the bytes of a camera: the parts of an MJPEG stream, the frames of an AVI file, and the picture in
//! each. The input is all three.

#![no_main]

#[path = "../../nodes/ai/src/vision/avi.rs"]
#[expect(dead_code, reason = "the target only reads")]
mod avi;
#[path = "../../nodes/ai/src/vision/multipart.rs"]
mod multipart;
#[path = "../../nodes/ai/src/vision/picture.rs"]
#[expect(dead_code, reason = "the target only decodes")]
mod picture;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    check_stream(input);
    if input.starts_with(b"RIFF") {
        check_video(input);
    }
    check_picture(input);
});

/// The parts do not depend on how the network cuts the stream.
fn check_stream(input: &[u8]) {
    let whole = parts_of(input, input.len().max(1));
    assert_eq!(parts_of(input, 61), whole);
}

fn parts_of(input: &[u8], chunk_bytes: usize) -> Vec<Bytes> {
    let mut parser = multipart::MultipartParser::from_content_type("multipart/x-mixed-replace; boundary=frame")
        .expect("the type has a boundary");

    let mut parts = Vec::new();
    for chunk in input.chunks(chunk_bytes) {
        parser.push(chunk);
        loop {
            match parser.next_part() {
                Ok(Some(part)) => parts.push(part),
                Ok(None) => break,
                Err(_) => return parts,
            }
        }
    }
    parts
}

/// Each frame is the part of the file before the reader's position, and a reader that resumes there gets the same rest.
fn check_video(input: &[u8]) {
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be created");
    std::fs::write(&file, input).expect("the file can be written");
    let Ok(mut reader) = avi::AviReader::open(file.path().to_owned(), 0) else { return };

    let mut position = reader.offset();
    while let Ok(Some(frame)) = reader.next_frame() {
        let end = reader.offset() as usize - frame.len() % 2;
        assert!(input[..end].ends_with(&frame));

        let mut resumed = avi::AviReader::open(file.path().to_owned(), position).expect("it has opened before");
        assert_eq!(resumed.next_frame().ok().flatten(), Some(frame));
        position = reader.offset();
    }
}

/// A picture takes no more memory than its node has reserved for it.
fn check_picture(input: &[u8]) {
    /// Larger pictures would take most of the fuzzer's time.
    const MAX_BYTES: u64 = 1 << 20;

    let reserved = picture::working_bytes(&kailash_core::Value::bytes(input.to_vec()));
    if reserved.is_some_and(|bytes| bytes > MAX_BYTES) {
        return;
    }
    if let Ok(picture) = picture::decode(input) {
        assert!(reserved >= Some(picture.as_raw().len() as u64));
    }
}
