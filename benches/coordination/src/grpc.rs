//! A minimal gRPC client for etcd: unary calls over HTTP/2.
//!
//! ```text
//! │ compressed (1) │ length (4, big-endian) │ message ... │
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::{Request, client::conn::http2::SendRequest};
use prost::Message;

use crate::BenchResult;

/// Calls `path` with one message and returns the response.
pub(crate) async fn call<T: Message + Default>(
    sender: &mut SendRequest<Full<Bytes>>,
    host: &str,
    path: &str,
    payload: &impl Message,
) -> BenchResult<T> {
    let mut frame = BytesMut::with_capacity(5 + payload.encoded_len());
    frame.put_u8(0);
    frame.put_u32(u32::try_from(payload.encoded_len())?);
    payload.encode(&mut frame)?;
    let request = Request::post(format!("http://{host}{path}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(frame.freeze()))?;
    sender.ready().await?;
    let response = sender.send_request(request).await?;
    let header_status = response.headers().get("grpc-status").cloned();
    let content = response.into_body().collect().await?;
    let status = header_status.or_else(|| content.trailers()?.get("grpc-status").cloned());
    if status.as_ref().is_none_or(|status| status != "0") {
        let message = content.trailers().and_then(|trailers| trailers.get("grpc-message"));
        return Err(format!("{path}: gRPC status {status:?}, {message:?}").into());
    }
    let mut bytes = content.to_bytes();
    if bytes.len() < 5 || bytes.get_u8() != 0 || bytes.get_u32() as usize != bytes.len() {
        return Err(format!("{path}: the response is not a single uncompressed message").into());
    }
    Ok(T::decode(bytes)?)
}
