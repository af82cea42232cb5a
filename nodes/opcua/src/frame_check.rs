//! Checks each frame of a server before async-opcua reads it, which by itself would:
//!
//! - buffer a frame of any size;
//! - take an unsigned answer on a secure channel, if its frame claims to open a channel;
//! - overflow the stack on deeply nested values, and so end the process.

use std::{
    io::{self, Read},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::StreamExt;
use opcua_client::transport::SecureChannelState;
use opcua_core::{
    Message, ResponseMessage,
    comms::{
        message_chunk::{MESSAGE_CHUNK_HEADER_SIZE, MessageIsFinalType},
        secure_channel::SecureChannel,
        security_header::{AsymmetricSecurityHeader, SequenceHeader},
    },
};
use opcua_crypto::SecurityPolicy;
use opcua_types::{BinaryDecodable, NodeId, SimpleBinaryDecodable};
use tokio::io::AsyncRead;
use tokio_util::{codec::LengthDelimitedCodec, io::StreamReader};

pub(crate) const MAX_MESSAGE_BYTES: usize = 16 << 20;
pub(crate) const MAX_FRAMES: usize = 2048;
/// The size that the client announces.
const MAX_FRAME_BYTES: usize = 65_535;
const MAX_STACK_BYTES: usize = 512 << 10;

pub(crate) type CheckedReader = Box<dyn AsyncRead + Send + Sync + Unpin>;

/// Returns the bytes of `reader`, and an error in place of the first frame that fails the checks.
pub(crate) fn checked(
    reader: impl AsyncRead + Send + Sync + Unpin + 'static,
    state: Arc<SecureChannelState>,
) -> CheckedReader {
    let mut framing = LengthDelimitedCodec::builder();
    framing.little_endian().length_field_offset(4).num_skip(0).max_frame_length(MAX_FRAME_BYTES);
    let mut check = FrameCheck::default();
    Box::new(StreamReader::new(framing.new_read(reader).map(move |frame| {
        let frame = frame?.freeze();
        let is_allowed = check.check(&frame, &state.secure_channel().read()).is_some();
        if is_allowed { Ok(frame) } else { Err(io::Error::from(io::ErrorKind::InvalidData)) }
    })))
}

#[derive(Default)]
struct FrameCheck {
    /// The message so far, where each of its frames starts, and the last of them.
    body: Vec<u8>,
    starts: Vec<usize>,
    previous: Option<SequenceHeader>,
}

impl FrameCheck {
    fn check(&mut self, frame: &Bytes, channel: &SecureChannel) -> Option<()> {
        match frame.get(..3)? {
            b"ACK" | b"ERR" => return Some(()),
            b"OPN" => check_sender(frame, channel)?,
            _ => {}
        }
        let chunk = channel.verify_and_remove_security(frame.clone()).ok()?;
        let info = chunk.chunk_info(channel).ok()?;
        let header = info.sequence_header;
        // async-opcua would put frames in another order together to a message that was not checked.
        let is_in_order = self.previous.take().is_none_or(|previous| {
            previous.request_id == header.request_id
                && previous.sequence_number.checked_add(1) == Some(header.sequence_number)
        });
        self.starts.push(self.body.len());
        self.body.extend(chunk.data.get(info.body_offset..)?.get(..info.body_length)?);
        (is_in_order && self.body.len() <= MAX_MESSAGE_BYTES && self.starts.len() <= MAX_FRAMES)
            .then_some(())?;
        match info.message_header.is_final {
            MessageIsFinalType::Intermediate => self.previous = Some(header),
            MessageIsFinalType::FinalError => *self = Self::default(),
            MessageIsFinalType::Final => {
                // async-opcua skips the frames that arrive before their request is sent.
                let Self { body, starts, .. } = std::mem::take(self);
                starts.iter().all(|&start| is_shallow(&body[start..], channel)).then_some(())?;
            }
        }
        Some(())
    }
}

/// Such a frame names its own policy, and the certificate that its signature is checked with.
fn check_sender(frame: &[u8], channel: &SecureChannel) -> Option<()> {
    let mut rest = frame.get(MESSAGE_CHUNK_HEADER_SIZE..)?;
    let header =
        <AsymmetricSecurityHeader as SimpleBinaryDecodable>::decode(&mut rest, &channel.decoding_options())
            .ok()?;
    let policy = channel.security_policy();
    let is_server =
        policy == SecurityPolicy::None || header.sender_certificate == channel.remote_cert_as_byte_string();
    (is_server && SecurityPolicy::from_uri(header.security_policy_uri.as_ref()) == policy).then_some(())
}

/// Decodes the message on trial. async-opcua will meet any other fault too, and report it.
fn is_shallow(body: &[u8], channel: &SecureChannel) -> bool {
    let context = channel.context();
    let context = context.context();
    let mut reader = ShallowReader { rest: body, stack_start: stack_position(), is_too_deep: false };
    if let Some(message_type) =
        NodeId::decode(&mut reader, &context).ok().and_then(|id| id.as_object_id().ok())
    {
        drop(ResponseMessage::decode_by_object_id(&mut reader, message_type, &context));
    }
    !reader.is_too_deep
}

/// Fails when its caller has used too much of the stack. Each level of a nested value reads at least a byte.
struct ShallowReader<'b> {
    rest: &'b [u8],
    stack_start: usize,
    is_too_deep: bool,
}

impl Read for ShallowReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.is_too_deep |= stack_position().abs_diff(self.stack_start) > MAX_STACK_BYTES;
        if self.is_too_deep { Err(io::ErrorKind::InvalidData.into()) } else { self.rest.read(buffer) }
    }
}

fn stack_position() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

#[cfg(test)]
mod tests {
    use opcua_core::comms::secure_channel::Role;
    use opcua_types::{BinaryEncodable, ContextOwned, ObjectId, SimpleBinaryEncodable};

    use super::*;
    use crate::endpoint::empty_store;

    fn plain_channel() -> SecureChannel {
        let context = ContextOwned::new_default(Default::default(), Default::default());
        SecureChannel::new(Arc::new(empty_store().into()), Role::Client, Arc::new(context.into()))
    }

    /// Returns a frame of the request 1.
    fn frame(kind: &[u8; 4], security_header: &[u8], sequence_number: u32, body: &[u8]) -> Bytes {
        let rest = [&[0; 4], security_header, &sequence_number.to_le_bytes(), &[1, 0, 0, 0], body].concat();
        [&kind[..], &(rest.len() as u32 + 8).to_le_bytes(), &rest].concat().into()
    }

    /// Returns a fault whose diagnostics are nested `depth` times.
    fn fault(channel: &SecureChannel, depth: usize) -> Vec<u8> {
        let id = NodeId::from(ObjectId::ServiceFault_Encoding_DefaultBinary);
        let id = BinaryEncodable::encode_to_vec(&id, &channel.context().context());
        [id, vec![0; 16], vec![0x40; depth], vec![0; 8]].concat()
    }

    #[test]
    fn deeply_nested_or_shuffled_message_is_refused() {
        let channel = plain_channel();
        let is_allowed = |depth, second_number| {
            let body = fault(&channel, depth);
            let (first, second) = body.split_at(body.len() / 2);
            let mut check = FrameCheck::default();
            check.check(&frame(b"MSGC", &[0; 4], 1, first), &channel).unwrap();
            check.check(&frame(b"MSGF", &[0; 4], second_number, second), &channel).is_some()
        };
        assert!(is_allowed(5, 2));
        assert!(!is_allowed(5, 0));
        assert!(!is_allowed(100_000, 2));
    }

    #[test]
    fn secure_channel_refuses_an_unsigned_frame_that_claims_to_open_it() {
        let mut channel = plain_channel();
        let unsigned = SimpleBinaryEncodable::encode_to_vec(&AsymmetricSecurityHeader::none());
        let forged = frame(b"OPNF", &unsigned, 1, &fault(&channel, 0));
        assert!(FrameCheck::default().check(&forged, &channel).is_some());
        channel.set_security_policy(SecurityPolicy::Basic256Sha256);
        channel.set_security_mode(opcua_types::MessageSecurityMode::SignAndEncrypt);
        assert!(
            channel.verify_and_remove_security(forged.clone()).is_ok(),
            "async-opcua now refuses it itself"
        );
        assert!(FrameCheck::default().check(&forged, &channel).is_none());
    }
}
