//! Length-prefixed framing of messages on a stream.
//!
//! ```text
//! │ length (4, little-endian) │ message ... │
//! ```

use bytes::{Buf, Bytes, BytesMut};
use futures_util::{Stream, StreamExt, stream};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::{Body as HttpBody, Frame};
use kailash_core::{Error, ErrorKind, Result};
use serde::{Serialize, de::DeserializeOwned};

use super::{Body, MAX_MESSAGE, decode_message};

/// The initial capacity of a frame buffer, in bytes. Most messages fit.
const INITIAL_CAPACITY: usize = 1 << 10;

/// Encodes `message` as a frame.
///
/// # Errors
/// Kind `Internal` if the message cannot be encoded.
pub(super) fn encode<T: Serialize>(message: &T) -> Result<Bytes> {
    let mut frame = Vec::with_capacity(INITIAL_CAPACITY);
    frame.extend([0; 4]);
    rmp_serde::encode::write(&mut frame, message)
        .map_err(|error| Error::internal(format!("cannot encode a message to a peer: {error}")))?;
    let length = u32::try_from(frame.len() - 4).unwrap_or(u32::MAX).to_le_bytes();
    frame[..4].copy_from_slice(&length);
    Ok(frame.into())
}

/// Returns a body with one frame per message. It ends at the first message that cannot be encoded.
pub(super) fn body<T, S>(messages: S) -> Body
where
    T: Serialize,
    S: Stream<Item = T> + Send + 'static,
{
    let frames =
        messages.map(|message| encode(&message)).take_while(|frame| std::future::ready(frame.is_ok()));
    let data = frames.filter_map(|frame| std::future::ready(frame.ok().map(|frame| Ok(Frame::data(frame)))));
    StreamBody::new(data).boxed_unsync()
}

/// Decodes the messages in a body of frames.
pub(super) fn messages<T, B>(body: B) -> impl Stream<Item = Result<T>> + Send + 'static
where
    T: DeserializeOwned + Send + 'static,
    B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
    B::Error: std::fmt::Display,
{
    stream::unfold(Some((BodyStream::new(body), BytesMut::new())), |state| async move {
        let (mut body, mut bytes) = state?;
        loop {
            match split_message(&mut bytes) {
                Ok(Some(message)) => return Some((decode_message(&message), Some((body, bytes)))),
                Ok(None) => {}
                Err(error) => return Some((Err(error), None)),
            }
            match body.next().await {
                Some(Ok(frame)) => frame.into_data().iter().for_each(|data| bytes.extend_from_slice(data)),
                Some(Err(error)) => {
                    let error = Error::new(ErrorKind::Unavailable, "peer.broken", error.to_string());
                    return Some((Err(error), None));
                }
                None => return None,
            }
        }
    })
}

/// Removes the first message from `bytes`, if it is complete.
fn split_message(bytes: &mut BytesMut) -> Result<Option<Bytes>> {
    let Some(length) = bytes.first_chunk().map(|prefix| u32::from_le_bytes(*prefix) as usize) else {
        return Ok(None);
    };
    if length > MAX_MESSAGE {
        let message = format!("a message has {length} bytes, more than the limit of {MAX_MESSAGE}");
        return Err(Error::new(ErrorKind::Limit, "peer.too_large", message)
            .with_fixed_limit("send less data at once"));
    }
    if bytes.len() < 4 + length {
        return Ok(None);
    }
    bytes.advance(4);
    Ok(Some(bytes.split_to(length).freeze()))
}
