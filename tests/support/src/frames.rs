//! A sender of frames, for the tests of `Gateway` and of the video of a flow.

use tokio::{io::AsyncWriteExt, net::TcpStream};

use crate::wait::eventually;

/// A sender of EdgeFlow's frames. A test writes damaged ones to its connection directly.
pub struct FrameSender(pub TcpStream);

impl FrameSender {
    /// Waits until a gateway listens at `address`, and connects to it.
    pub async fn connect(address: &str) -> Self {
        let stream = eventually("the gateway listens", async || TcpStream::connect(address).await.ok()).await;
        stream.set_nodelay(true).unwrap();
        Self(stream)
    }

    /// Sends the frame number 7, taken at 1.5 s.
    pub async fn send(&mut self, meta: &str, payload: &[u8]) {
        let with_length = |bytes: &[u8]| [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
        let frame =
            [&7_u32.to_be_bytes()[..], &1.5_f64.to_be_bytes(), &with_length(meta.as_bytes()), payload];
        self.0.write_all(&with_length(&frame.concat())).await.unwrap();
    }
}

/// Returns `length` bytes that start like a JPEG file and end with `number`.
pub fn jpeg(number: u8, length: usize) -> Vec<u8> {
    let mut file = vec![number; length];
    file[..3].copy_from_slice(b"\xff\xd8\xff");
    file
}
