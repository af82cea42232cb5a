//! Where the records of a recording come from: a flow in this process, or the response of a host.

use std::collections::VecDeque;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes, BytesMut};
use kailash_runtime::recording::Recorder;
use reqwest::{Method, Response};

use crate::{
    client::remote::{HostClient, encode_segment},
    terminal::refusal::Refusal,
};

/// The limit of a record in the log.
const MAX_RECORD_BYTES: usize = 16 << 20;
/// The size of the length before each record of a host.
const LENGTH_BYTES: usize = 4;

pub(super) enum RecordFeed {
    /// With the records that wait, which are `None` before the header.
    Local(Box<Recorder>, Option<VecDeque<Bytes>>),
    /// With the bytes that are not yet a whole record.
    Host(Box<Response>, BytesMut),
}

impl RecordFeed {
    pub(super) fn of_recorder(recorder: Recorder) -> Self {
        Self::Local(Box::new(recorder), None)
    }

    /// Asks a host to record the links of `flow` that start at `outputs`.
    pub(super) async fn of_host(
        client: &HostClient,
        flow: &str,
        outputs: &[String],
        is_unmasked: bool,
    ) -> Result<Self, Refusal> {
        let path = format!("flows/{}/recording", encode_segment(flow));
        let request = client.request(Method::GET, &path, "application/octet-stream")?;
        let mut request = request.query(&[("from", outputs.join(","))]);
        // A host of an earlier release refuses a parameter that it does not know.
        if is_unmasked {
            request = request.query(&[("unmasked", "true")]);
        }

        let response = client.execute(request).await?;
        Ok(Self::Host(Box::new(response), BytesMut::new()))
    }

    /// Returns the next record, or `None` at the end.
    pub(super) async fn next_record(&mut self) -> Result<Option<Bytes>> {
        match self {
            Self::Local(recorder, waiting @ None) => {
                *waiting = Some(VecDeque::new());
                Ok(Some(recorder.header()?))
            }
            Self::Local(recorder, Some(waiting)) => {
                if waiting.is_empty() {
                    waiting.extend(recorder.next_batch().await?.unwrap_or_default());
                }
                Ok(waiting.pop_front())
            }
            Self::Host(response, buffer) => loop {
                if let Some(length) = buffer.first_chunk().map(|bytes| u32::from_be_bytes(*bytes) as usize) {
                    ensure!(length <= MAX_RECORD_BYTES, "the response of the host is not a recording");
                    if buffer.len() >= LENGTH_BYTES + length {
                        buffer.advance(LENGTH_BYTES);
                        return Ok(Some(buffer.split_to(length).freeze()));
                    }
                }
                match response.chunk().await.context("the connection to the host broke")? {
                    Some(bytes) => buffer.extend_from_slice(&bytes),
                    None => return Ok(None),
                }
            },
        }
    }
}
