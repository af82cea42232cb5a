//! Relays ffmpeg's connection to a camera.
//!
//! By itself, ffmpeg would resolve the camera's name again and follow its redirects, and so reach hosts that the
//! policy has not checked. It therefore connects to a port on loopback, which accepts one connection.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream},
};

const CHUNK_BYTES: usize = 64 << 10;

/// Why a relay has ended.
pub(super) enum RelayEnd {
    Closed,
    Redirected,
}

pub(super) struct RtspRelay {
    listener: TcpListener,
    camera: TcpStream,
}

impl RtspRelay {
    /// Returns a relay to `camera`, and its address.
    pub(super) async fn bind(camera: TcpStream) -> io::Result<(Self, SocketAddr)> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        Ok((Self { listener, camera }, address))
    }

    /// Relays until either side closes, or the camera redirects.
    pub(super) async fn run(self) -> io::Result<RelayEnd> {
        let Self { listener, mut camera } = self;
        let (mut client, _) = listener.accept().await?;
        drop(listener);
        client.set_nodelay(true)?;
        let (mut from_client, mut to_client) = client.split();
        let (mut from_camera, mut to_camera) = camera.split();
        let responses = async {
            let mut filter = RedirectFilter::default();
            let mut chunk = vec![0; CHUNK_BYTES];
            while let count @ 1.. = from_camera.read(&mut chunk).await? {
                // This names the usual redirect, and the filter stops all others.
                if chunk[..count].starts_with(b"RTSP/1.0 3") {
                    return Ok(RelayEnd::Redirected);
                }
                filter.apply(&mut chunk[..count]);
                to_client.write_all(&chunk[..count]).await?;
            }
            Ok(RelayEnd::Closed)
        };
        tokio::select! {
            result = copy(&mut from_client, &mut to_camera) => result.map(|_| RelayEnd::Closed),
            result = responses => result,
        }
    }
}

/// Breaks every `Location:` in a stream. It does not parse messages, so it cannot disagree with ffmpeg about where one
/// starts. Compressed video has these bytes once in 2^64.
#[derive(Default)]
struct RedirectFilter {
    /// The last eight bytes, in lower case.
    recent: u64,
}

impl RedirectFilter {
    fn apply(&mut self, chunk: &mut [u8]) {
        // ffmpeg ignores a carriage return anywhere in a line.
        for byte in chunk.iter_mut().filter(|byte| **byte != b'\r') {
            if *byte == b':' && self.recent == u64::from_be_bytes(*b"location") {
                *byte = b'_';
            }
            self.recent = self.recent << 8 | u64::from(byte.to_ascii_lowercase());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_breaks_only_the_location_header_in_any_case_and_across_chunks() {
        let mut text = *b"CSeq: 1\r\nLOCA\rtion: a\r\nLocation: b\r\n";
        let mut filter = RedirectFilter::default();
        text.chunks_mut(5).for_each(|chunk| filter.apply(chunk));
        assert_eq!(&text, b"CSeq: 1\r\nLOCA\rtion_ a\r\nLocation_ b\r\n");
    }
}
