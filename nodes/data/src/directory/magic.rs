//! File type detection from magic bytes.

use std::{fs::File, io::Read, path::Path};

/// Number of bytes inspected.
const HEAD_BYTES: u64 = 16;

/// File kinds and their magic bytes.
const SIGNATURES: [(&str, &[u8]); 20] = [
    ("image", b"\x89PNG\r\n\x1a\n"),
    ("image", b"\xff\xd8\xff"),
    ("image", b"GIF8"),
    ("image", b"II*\0"),
    ("image", b"MM\0*"),
    ("pdf", b"%PDF-"),
    ("zip", b"PK\x03\x04"),
    ("zip", b"PK\x05\x06"),
    ("gzip", b"\x1f\x8b"),
    ("zstd", b"\x28\xb5\x2f\xfd"),
    ("xz", b"\xfd7zXZ\0"),
    ("bzip2", b"BZh"),
    ("sqlite", b"SQLite format 3\0"),
    ("parquet", b"PAR1"),
    ("executable", b"\x7fELF"),
    ("wasm", b"\0asm"),
    ("audio", b"fLaC"),
    ("audio", b"OggS"),
    ("audio", b"ID3"),
    ("xml", b"<?xml"),
];

/// Returns the kind of the file at `path` if its magic bytes are recognized. Blocks.
pub(super) fn detect_kind(path: &Path) -> Option<&'static str> {
    let mut head = Vec::with_capacity(16);
    // For an unreadable file, the caller falls back to the extension.
    File::open(path).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    let by_prefix =
        SIGNATURES.iter().find(|(_, signature)| head.starts_with(signature)).map(|(kind, _)| *kind);
    by_prefix.or_else(|| match (head.get(..4)?, head.get(8..12)?) {
        (b"RIFF", b"WAVE") => Some("audio"),
        (b"RIFF", b"WEBP") => Some("image"),
        (b"RIFF", b"AVI ") => Some("video"),
        _ if head.get(4..8) == Some(b"ftyp") => Some("video"),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn magic_bytes_determine_the_kind() {
        let dir = tempfile::tempdir().unwrap();
        for (content, kind) in [
            (&b"\x89PNG\r\n\x1a\n..."[..], Some("image")),
            (b"%PDF-1.7", Some("pdf")),
            (b"RIFF\x10\0\0\0WAVEfmt ", Some("audio")),
            (b"\0\0\0\x18ftypmp42", Some("video")),
            (b"id,name\n", None),
            (b"", None),
        ] {
            let path = dir.path().join("file.csv");
            std::fs::write(&path, content).unwrap();
            assert_eq!(detect_kind(&path), kind, "{content:?}");
        }
        assert_eq!(detect_kind(&dir.path().join("none")), None);
    }
}
