//! Checks the signature of a server's frame, and decrypts it.
//!
//! A frame that opens a channel names its own policy and certificate. async-opcua 0.19 believes both, so that it takes
//! an unsigned frame on a secure channel, and it fails on a chain of certificates. Those frames are opened here.

use bytes::Bytes;
use opcua_core::comms::secure_channel::SecureChannel;
use opcua_crypto::{KeySize, PrivateKey, SecurityPolicy};

use crate::{
    chain::split_chain,
    wire::{Decoded, Decoder},
};

/// The kind, the size and the id of the channel.
const HEADER_BYTES: usize = 12;
/// The header and the id of the keys.
const SYMMETRIC_HEADER_BYTES: usize = HEADER_BYTES + 4;
const TOO_SHORT: &str = "it is too short";
const FORGED: &str = "its signature or encryption is wrong";

/// Returns the content of a frame of the kind `MSG`, from its sequence number on.
pub(crate) fn open_message(frame: Bytes, channel: &SecureChannel) -> Decoded<Bytes> {
    let policy = channel.security_policy();
    let signature_bytes = if policy == SecurityPolicy::None { 0 } else { policy.symmetric_signature_size() };
    if frame.len() <= SYMMETRIC_HEADER_BYTES + signature_bytes {
        return Err(TOO_SHORT);
    }
    if frame[HEADER_BYTES - 4..HEADER_BYTES] != channel.secure_channel_id().to_le_bytes() {
        return Err("it belongs to another channel");
    }

    let content = channel.verify_and_remove_security(frame).map_err(|_| FORGED)?.data;
    if content.len() < SYMMETRIC_HEADER_BYTES {
        return Err(TOO_SHORT);
    }
    Ok(content.slice(SYMMETRIC_HEADER_BYTES..))
}

/// Returns the content of a frame of the kind `OPN`, from its sequence number on. Padding may follow the message.
pub(crate) fn open_handshake(
    frame: &[u8],
    channel: &SecureChannel,
    key: Option<&PrivateKey>,
) -> Decoded<Bytes> {
    let mut header = Decoder::new(frame);
    header.fixed::<HEADER_BYTES>()?;
    let policy = SecurityPolicy::from_uri(header.text()?.as_ref());
    let chain = header.bytes()?.unwrap_or_default();
    let _receiver_thumbprint = header.bytes()?;
    let content = header.rest;
    if policy != channel.security_policy() {
        return Err("it names another security policy");
    }
    if policy == SecurityPolicy::None {
        return Ok(Bytes::copy_from_slice(content));
    }

    let trusted = channel.remote_cert().ok_or(FORGED)?;
    if split_chain(chain).first() != Some(&trusted.as_byte_string().as_ref()) {
        return Err("it names another certificate than the endpoint");
    }

    let key = key.filter(|key| content.len().is_multiple_of(key.size())).ok_or(FORGED)?;
    let mut decrypted = vec![0; content.len()];
    let length = policy.asymmetric_decrypt(key, content, &mut decrypted).map_err(|_| FORGED)?;

    let server_key = trusted.public_key().map_err(|_| FORGED)?;
    let (message, signature) =
        decrypted[..length].split_at(length.checked_sub(server_key.size()).ok_or(FORGED)?);
    let signed = [&frame[..frame.len() - content.len()], message].concat();
    policy.asymmetric_verify_signature(&server_key, &signed, signature).map_err(|_| FORGED)?;
    Ok(Bytes::copy_from_slice(message))
}
