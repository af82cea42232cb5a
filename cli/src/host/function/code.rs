//! Reads the code and the other texts of a function, as editors and shells save them.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use kailash_core::{Error, Result};

/// The first bytes of a binary module or component.
const WASM_MAGIC: &[u8] = b"\0asm";

const MAX_SOURCE_BYTES: u64 = 256 << 20;

/// Returns whether `file` is Python source.
pub(super) fn is_python(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("py"))
}

/// Returns the Python or WebAssembly text in `file`, or `None` for binary WebAssembly.
///
/// Any other file is refused here, because each host would refuse it only after its rollout has started.
pub(super) fn read_source(file: &Path) -> Result<Option<String>> {
    let failed = |error| Error::io(file, error);
    let mut reader = File::open(file).map_err(failed)?;
    let mut start = Vec::new();
    (&mut reader).take(WASM_MAGIC.len() as u64).read_to_end(&mut start).map_err(failed)?;
    if start == WASM_MAGIC {
        return Ok(None);
    }
    let reason = match read_text(start.as_slice().chain(reader), MAX_SOURCE_BYTES) {
        Ok(text) if is_python(file) || text.trim_start().starts_with(['(', ';']) => return Ok(Some(text)),
        Ok(_) => "it is neither WebAssembly nor a `.py` file".to_owned(),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => error.to_string(),
        Err(error) => return Err(failed(error)),
    };
    let message = format!("`{}` is not the code of a function: {reason}", file.display());
    Err(Error::invalid("function.invalid_module", message)
        .with_hint("name a project's folder, a `.wasm` file, or a `.wat` or `.py` file in UTF-8"))
}

/// Reads UTF-8, or UTF-16 with a byte order mark as Windows PowerShell writes it. The text has no mark.
pub(super) fn read_text(reader: impl Read, max_bytes: u64) -> io::Result<String> {
    let invalid = |message: String| io::Error::new(io::ErrorKind::InvalidData, message);
    let mut bytes = Vec::new();
    if reader.take(max_bytes + 1).read_to_end(&mut bytes)? as u64 > max_bytes {
        return Err(invalid(format!("the text is larger than {} MiB (a fixed limit)", max_bytes >> 20)));
    }
    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => String::from_utf8(rest.to_vec()).ok(),
        _ => String::from_utf8(bytes).ok(),
    };
    text.ok_or_else(|| invalid("the text is not UTF-8".to_owned()))
}

fn from_utf16(bytes: &[u8], to_unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().copied().map(to_unit).collect();
    String::from_utf16(&units).ok().filter(|_| odd.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_in_each_encoding() {
        let text = "# 25 °C\r\n";
        let marked = "\u{feff}# 25 °C\r\n";
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), marked.as_bytes(), little.as_slice(), big.as_slice()] {
            assert_eq!(read_text(bytes, 99).unwrap(), text);
        }
        for (bytes, max_bytes) in [(&b"25 \xb0C"[..], 99), (&little[..5], 99), (text.as_bytes(), 3)] {
            assert_eq!(read_text(bytes, max_bytes).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }

    #[test]
    fn source_is_python_or_webassembly_text() {
        let folder = tempfile::tempdir().unwrap();
        let read = |name: &str, content: &str| {
            let file = folder.path().join(name);
            std::fs::write(&file, content).unwrap();
            read_source(&file)
        };
        assert_eq!(read("F.PY", "\u{feff}import os").unwrap().as_deref(), Some("import os"));
        assert_eq!(read("f.txt", "\u{feff}\n(module)").unwrap().as_deref(), Some("\n(module)"));
        assert_eq!(read("f.wasm", "\0asm\x01\0\0\0").unwrap(), None);
        assert_eq!(read("f.yaml", "name: f").unwrap_err().code(), "function.invalid_module");
    }
}
