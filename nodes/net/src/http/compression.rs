//! Undoes the `Content-Encoding` of a body.

use std::io::{Cursor, Read};

use bytes::Bytes;
use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use kailash_core::{Error, Reservation, Result};
use reqwest::header::{CONTENT_ENCODING, CONTENT_LENGTH, HeaderMap};

/// The bytes that are reserved and unpacked at a time.
const STEP_BYTES: u64 = 256 << 10;

/// Decompresses `body` if `headers` name gzip or deflate, and removes the headers that describe the compressed form.
/// Returns `None` if the result exceeds `max_bytes`.
///
/// # Errors
/// Kind `Invalid`, code `http.compression`, for damaged data, and the error of the budget to which `memory` belongs.
pub(crate) fn decompress(
    body: Bytes,
    headers: &mut HeaderMap,
    max_bytes: usize,
    mut memory: Option<&mut Reservation>,
) -> Result<Option<Bytes>> {
    let coding = headers.get(CONTENT_ENCODING).and_then(|coding| coding.to_str().ok());
    let coding = coding.unwrap_or_default().to_ascii_lowercase();
    let mut decoder: Box<dyn Read> = match coding.as_str() {
        _ if body.is_empty() => return Ok(Some(body)),
        "gzip" | "x-gzip" => Box::new(MultiGzDecoder::new(Cursor::new(body))),
        "deflate" if has_zlib_header(&body) => Box::new(ZlibDecoder::new(Cursor::new(body))),
        // Some senders leave out the wrapper (RFC 9110, 8.4.1.2).
        "deflate" => Box::new(DeflateDecoder::new(Cursor::new(body))),
        _ => return Ok(Some(body)),
    };

    let mut plain = Vec::new();
    while plain.len() <= max_bytes {
        if let Some(memory) = &mut memory {
            memory.grow_for_work(STEP_BYTES)?;
        }
        let unpacked = decoder.by_ref().take(STEP_BYTES).read_to_end(&mut plain).map_err(|error| {
            Error::invalid("http.compression", format!("the body is not valid {coding} data: {error}"))
                .with_hint("check the sender's header `Content-Encoding`")
        })?;
        if (unpacked as u64) < STEP_BYTES {
            break;
        }
    }

    headers.remove(CONTENT_ENCODING);
    headers.remove(CONTENT_LENGTH);
    Ok((plain.len() <= max_bytes).then(|| plain.into()))
}

fn has_zlib_header(body: &[u8]) -> bool {
    body.first_chunk::<2>()
        .is_some_and(|head| head[0] & 0x0f == 8 && u16::from_be_bytes(*head).is_multiple_of(31))
}

#[cfg(test)]
mod tests {
    use flate2::{
        Compression,
        read::{DeflateEncoder, GzEncoder, ZlibEncoder},
    };

    use super::*;

    #[test]
    fn each_coding_is_undone_within_the_limit() {
        let plain: &'static [u8] = &[7; 100];
        let encoders: [(&str, Box<dyn Read>); 3] = [
            ("GZIP", Box::new(GzEncoder::new(plain, Compression::fast()))),
            ("deflate", Box::new(ZlibEncoder::new(plain, Compression::fast()))),
            ("deflate", Box::new(DeflateEncoder::new(plain, Compression::fast()))),
        ];
        for (coding, mut encoder) in encoders {
            let mut body = Vec::new();
            encoder.read_to_end(&mut body).unwrap();
            let read = |body: &[u8], max_bytes| {
                let mut headers = HeaderMap::new();
                headers.insert(CONTENT_ENCODING, coding.parse().unwrap());
                decompress(Bytes::copy_from_slice(body), &mut headers, max_bytes, None)
            };
            assert_eq!(read(&body, 100).unwrap().as_deref(), Some(plain));
            assert_eq!(read(&body, 99).unwrap(), None);
            assert!(read(&body[..body.len() / 2], 100).is_err(), "{coding}");
        }
    }

    #[test]
    fn unpacked_body_counts_in_the_budget() {
        let mut body = Vec::new();
        GzEncoder::new(std::io::repeat(0).take(6 << 20), Compression::fast()).read_to_end(&mut body).unwrap();
        let mut headers = HeaderMap::from_iter([(CONTENT_ENCODING, "gzip".parse().unwrap())]);

        let mut memory = kailash_core::MemoryBudget::for_run(5 << 20).reservation("the response");
        let error = decompress(body.into(), &mut headers, usize::MAX, Some(&mut memory)).unwrap_err();
        assert_eq!(error.code(), "value.memory");
    }
}
