//! LZ4 for the bodies of chunks. A build without the feature `compression` sends them as they are.

/// Compresses `body`, unless a sample from its middle shows that this saves less than a tenth.
#[cfg(feature = "compression")]
pub(super) fn compress(body: &[u8]) -> Option<Vec<u8>> {
    const SAMPLE_BYTES: usize = 64 << 10;
    let shrink =
        |bytes: &[u8]| Some(lz4_flex::compress(bytes)).filter(|small| small.len() < bytes.len() / 10 * 9);
    if body.len() > 2 * SAMPLE_BYTES {
        shrink(&body[body.len() / 2..][..SAMPLE_BYTES])?;
    }
    shrink(body)
}

/// Restores a body of up to `length` bytes. Returns `None` if it is damaged.
#[cfg(feature = "compression")]
pub(super) fn decompress(body: &[u8], length: usize) -> Option<Vec<u8>> {
    lz4_flex::decompress(body, length).ok()
}

#[cfg(not(feature = "compression"))]
pub(super) fn compress(_: &[u8]) -> Option<Vec<u8>> {
    None
}

#[cfg(not(feature = "compression"))]
pub(super) fn decompress(_: &[u8], _: usize) -> Option<Vec<u8>> {
    None
}
