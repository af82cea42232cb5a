//! The versions of MQTT, and the signs that a broker lacks version 5.

use std::{borrow::Cow, io, sync::Arc, time::Duration};

use kailash_core::Value;
use rumqttc::{ConnectReturnCode, ConnectionError, StateError};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, sleep, timeout},
};

use super::{
    error::tls_cause,
    settings::unique_id,
    transport::{BrokerStream, BrokerTransport},
};

/// How long a broker may be silent before that needs an explanation.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// The fixed header of a CONNACK in 3.1.1. One of version 5 is longer.
const CONNACK_311: u16 = 0x2002;

/// The setting `protocol_version`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(try_from = "Value")]
pub(super) enum ProtocolVersion {
    #[default]
    Auto,
    V5,
    V311,
}

impl TryFrom<Value> for ProtocolVersion {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        match value.as_str() {
            Some("auto") => Ok(Self::Auto),
            Some("3.1.1") => Ok(Self::V311),
            Some("5") => Ok(Self::V5),
            None if value.as_u64() == Some(5) => Ok(Self::V5),
            _ => Err("expected auto, 5 or 3.1.1"),
        }
    }
}

impl JsonSchema for ProtocolVersion {
    fn schema_name() -> Cow<'static, str> {
        "ProtocolVersion".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"enum": ["auto", "3.1.1", 5], "default": "auto"})
    }
}

/// Returns whether a broker of 3.1.1 may end a CONNECT of version 5 with `error`. Its refusal is no valid packet of
/// version 5, and some brokers close without one.
pub(super) fn may_be_refusal(error: &ConnectionError) -> bool {
    tls_cause(error).is_none()
        && matches!(
            error,
            ConnectionError::ConnectionRefused(ConnectReturnCode::UnsupportedProtocolVersion)
                | ConnectionError::MqttState(StateError::ConnectionAborted | StateError::Deserialization(_))
        )
}

/// Returns whether a broker is silent because it lacks version 5: amqtt takes the properties of a CONNECT for a length,
/// and waits for more. A timeout alone would also downgrade a slow broker, so this compares a probe of each version.
pub(super) async fn is_silent_refusal(transport: &BrokerTransport) -> io::Result<bool> {
    sleep(MAX_SILENCE).await;
    let started = Instant::now();
    send_probe(transport, b"\0\x04MQTT\x04\x02\0\0").await?.read_u16().await?;
    let patience = MAX_SILENCE + 4 * started.elapsed();
    let mut probe = send_probe(transport, b"\0\x04MQTT\x05\x02\0\0\0").await?;
    let answer = timeout(patience, probe.read_u16()).await;
    Ok(!matches!(answer, Ok(Ok(header)) if header != CONNACK_311))
}

/// Sends a CONNECT with the variable header `head` on a new connection. It needs no credentials, since a denial shows
/// the version too.
async fn send_probe(transport: &BrokerTransport, head: &[u8]) -> io::Result<Box<dyn BrokerStream>> {
    let id = unique_id();
    let body = [head, &[0, id.len() as u8], id.as_bytes()].concat();
    let packet = [vec![0x10, body.len() as u8], body].concat();
    let mut stream = transport.open(Arc::default()).await?;
    stream.write_all(&packet).await?;
    stream.flush().await?;
    Ok(stream)
}
