//! The MessagePack messages between drivers and workers: tasks and replies.

use std::sync::Arc;

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, FormatVersion, Map, Result, RunId, Text, Value, Workflow,
    event::EventKind,
    exec::{BlobStore, Timestamp},
    node::{Inputs, Outcome, Outputs},
    path_text,
    workflow::DocumentFolder,
};
use serde::{Deserialize, Serialize};

pub(super) use super::format::{decode, encode};
use super::{
    chain::ChainedNode,
    format::{current_format, decode_with_format, encode_for},
};
use crate::journal::{Payload, StoredError, UnitPath};

/// The values of a message larger than this many bytes are stored in blobs.
const MAX_INLINE_BYTES: usize = 256 << 10;

/// The error code that a worker replies with if the input blobs of a task are missing. The task did not start.
pub(super) const LOST_INPUTS: &str = "task.lost_inputs";

/// The config key of a document's folder. A worker of an earlier release refuses it, where it would ignore a new field
/// and open other files.
const FOLDER_KEY: &str = ":folder";
/// The config key that marks a node which works on items.
const ITEM_KEY: &str = ":item";

/// Everything that a worker needs to build the body of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct NodeDefinition {
    /// The node type, and its version on the driver.
    pub(super) type_name: Text,
    pub(super) version: u32,
    /// The node's id, config, and the names of its inputs.
    pub(super) node: Text,
    pub(super) config: Map,
    pub(super) inputs: Vec<Text>,
}

/// One attempt to run one unit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TaskMessage {
    /// The stream that receives the reply, and the number of the call in that stream.
    pub(super) reply_to: Text,
    pub(super) call: u64,
    pub(super) run: RunId,
    pub(super) unit: UnitPath,
    pub(super) attempt: u32,
    /// The remaining time of the run, and the time limit of the body from its start. Both in ms.
    pub(super) left_ms: Option<u64>,
    pub(super) timeout_ms: Option<u64>,
    /// Whether the task must not be repeated when it is in doubt.
    #[serde(rename = "once")]
    pub(super) at_most_once: bool,
    /// An encoded [`NodeDefinition`], which is the same for all calls of a node.
    #[serde(rename = "recipe")]
    pub(super) definition: Bytes,
    /// The nodes that are chained to this one.
    #[serde(default)]
    #[serde(rename = "then")]
    pub(super) chain: Arc<[ChainedNode]>,
    pub(super) inputs: Vec<Option<Payload>>,
    /// Run parameters that are passed by name.
    pub(super) extra: Vec<(Text, Value)>,
    /// The `traceparent` of the node's span, if it is traced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) trace: Option<String>,
    /// The start of the run. A driver of an earlier release omits it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) logical_time: Option<Timestamp>,
    /// The [reports](kailash_core::node::Spec::reports_in) of the node that its workflow does not read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) unread: Vec<Text>,
    /// The format version of the task, which the reply uses too.
    #[serde(skip, default = "current_format")]
    pub(super) format: FormatVersion,
}

/// A message from a worker about one call.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TaskReply {
    pub(super) call: u64,
    #[serde(rename = "told")]
    pub(super) body: ReplyBody,
    /// The outcomes of the chained nodes that the worker ran.
    #[serde(default)]
    #[serde(rename = "ahead")]
    pub(super) chained: Vec<ReplyBody>,
    /// The format version that the driver reads.
    #[serde(skip, default = "current_format")]
    pub(super) format: FormatVersion,
}

/// The content of a reply: an outcome or an event.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ReplyBody {
    /// The body returned these outputs.
    Done(Vec<Option<Payload>>),
    /// The body failed.
    Failed(StoredError),
    /// The body emitted an event for the listeners of the run, and is still running.
    Event(EventKind),
}

/// Returns the name of a call. It identifies the holder of the call's blobs and the target of a cancellation.
pub(super) fn call_name(reply_to: &str, call: u64) -> String {
    format!("{reply_to}/{call}")
}

/// Returns the key of the hash that tracks the at-most-once tasks of a driver.
///
/// The hash maps each call to its stream entry, followed by a unique token once a worker has started the task. The
/// driver removes the marker when the call ends.
pub(super) fn markers_key(reply_to: &str) -> String {
    format!("{reply_to}/once")
}

impl NodeDefinition {
    /// Returns the definition of the node at index `node` of `workflow`.
    pub(super) fn from_node(workflow: &Workflow, node: usize) -> Self {
        let planned = &workflow.nodes()[node];
        let mut config = workflow.config_of(node).clone();
        config.extend(planned.item_input().map(|_| (ITEM_KEY.into(), true.into())));
        let spec = planned.registered.spec();
        let node = planned.id.clone();
        let inputs = planned.inputs.clone();
        Self { type_name: spec.name.into(), version: spec.version, node, config, inputs }
    }

    /// Makes the relative paths of the node start at `folder`.
    pub(super) fn in_folder(mut self, folder: Option<&DocumentFolder>) -> Self {
        if let Some(folder) = folder {
            self.config.insert(FOLDER_KEY, path_text::encode(&folder.0).as_ref());
        }
        self
    }

    /// Removes what [`NodeDefinition::in_folder`] has added to the config.
    pub(super) fn take_folder(&mut self) -> Option<DocumentFolder> {
        Some(DocumentFolder(path_text::decode(self.config.remove(FOLDER_KEY)?.as_str()?)))
    }

    /// Removes the mark of a node that works on items, and returns whether it was there.
    pub(super) fn take_item_mark(&mut self) -> bool {
        self.config.remove(ITEM_KEY).is_some()
    }

    pub(super) fn encode(&self) -> Result<Bytes> {
        encode(self).map(Bytes::from)
    }
}

impl TaskMessage {
    /// Decodes the task in `bytes`.
    ///
    /// # Errors
    /// As [`decode`].
    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        let (format, task) = decode_with_format(bytes)?;
        Ok(Self { format, ..task })
    }

    /// Takes the inputs out of the task, and fetches those that are stored in blobs.
    pub(super) async fn inputs(&mut self, blobs: &dyn BlobStore) -> Result<Inputs> {
        let mut inputs = Inputs::new();
        for value in std::mem::take(&mut self.inputs) {
            inputs.push(match value {
                Some(value) => Some(value.load(blobs).await?),
                None => None,
            });
        }
        if !self.extra.is_empty() {
            inputs.set_extra(std::mem::take(&mut self.extra).into());
        }
        Ok(inputs)
    }

    /// Whether the task can run directly: it has no at-most-once marker, time limit, chained node or blob input.
    pub(super) fn is_simple(&self) -> bool {
        let is_bounded = self.timeout_ms.is_some() || self.left_ms.is_some();
        !self.at_most_once
            && !is_bounded
            && self.chain.is_empty()
            && !self.inputs.iter().flatten().any(|input| matches!(input, Payload::Blob(_)))
    }

    /// Splits a simple task into its inputs and the rest.
    pub(super) fn into_inputs(mut self) -> (Inputs, Self) {
        let mut inputs = Inputs::new();
        for value in std::mem::take(&mut self.inputs) {
            inputs.push(value.and_then(Payload::into_inline));
        }
        if !self.extra.is_empty() {
            inputs.set_extra(std::mem::take(&mut self.extra).into());
        }
        (inputs, self)
    }

    /// Encodes the task. Large inputs move to blobs that `holder` holds; the flag reports whether that happened.
    pub(super) async fn encode(&self, holder: &str, blobs: &dyn BlobStore) -> Result<(Vec<u8>, bool)> {
        let bytes = encode(self)?;
        if bytes.len() <= MAX_INLINE_BYTES {
            return Ok((bytes, false));
        }
        let inputs = move_to_blobs(self.inputs.clone(), holder, blobs).await?;
        Ok((encode(&Self { inputs, ..self.clone() })?, true))
    }
}

impl TaskReply {
    /// Builds the reply that reports the outcome of a task.
    pub(super) fn for_task(task: &TaskMessage, outcome: Result<Outcome>) -> Self {
        Self {
            call: task.call,
            body: ReplyBody::from_outcome(outcome),
            chained: Vec::new(),
            format: task.format,
        }
    }

    /// Encodes the reply, unless its outputs are large enough to need blobs. An encoding error becomes a failure reply.
    pub(super) fn encode(self) -> Result<EncodedReply> {
        let bytes = match encode_for(self.format, &self) {
            Ok(bytes) => bytes,
            Err(error) => return self.encode_failure(error).map(EncodedReply::Inline),
        };
        let is_large = bytes.len() > MAX_INLINE_BYTES && matches!(self.body, ReplyBody::Done(_));
        Ok(if is_large { EncodedReply::Large(self) } else { EncodedReply::Inline(bytes) })
    }

    /// Encodes the reply with its outputs in blobs that `holder` holds. A storage error becomes a failure reply.
    pub(super) async fn encode_with_blobs(mut self, holder: &str, blobs: &dyn BlobStore) -> Result<Vec<u8>> {
        if let ReplyBody::Done(outputs) = self.body {
            self.body = match move_to_blobs(outputs, holder, blobs).await {
                Ok(outputs) => ReplyBody::Done(outputs),
                Err(error) => ReplyBody::from_outcome(Err(error)),
            };
        }
        // The chained nodes run again in this case: chaining is meant for small steps, not for large values.
        encode_for(self.format, &Self { chained: Vec::new(), ..self })
    }

    fn encode_failure(self, error: Error) -> Result<Vec<u8>> {
        encode_for(
            self.format,
            &Self { body: ReplyBody::from_outcome(Err(error)), chained: Vec::new(), ..self },
        )
    }
}

/// The result of encoding a reply.
pub(super) enum EncodedReply {
    /// The complete encoded reply.
    Inline(Vec<u8>),
    /// A reply whose outputs must be moved to blobs first.
    Large(TaskReply),
}

impl ReplyBody {
    pub(super) fn from_outcome(outcome: Result<Outcome>) -> Self {
        match outcome {
            Ok(Outcome::Done(outputs)) => {
                Self::Done(outputs.into_iter().map(|output| output.map(Payload::Inline)).collect())
            }
            Ok(Outcome::Suspend(_)) => Self::Failed(
                (&Error::internal("a node suspended on a worker, which workers do not support")).into(),
            ),
            Err(error) => Self::Failed((&error).into()),
        }
    }

    /// Returns the kind and code of a failure.
    pub(super) fn failure(&self) -> Option<(ErrorKind, &str)> {
        match self {
            Self::Failed(error) => Some(error.kind_and_code()),
            Self::Done(_) | Self::Event(_) => None,
        }
    }

    /// Returns the outcome, unless this is an event or an output is stored in a blob.
    pub(super) fn into_inline_outcome(self) -> Option<Result<Outcome>> {
        match self {
            Self::Done(outputs) => {
                let is_inline = |output: &Option<Payload>| !matches!(output, Some(Payload::Blob(_)));
                let outputs = outputs.iter().all(is_inline).then_some(outputs)?;
                let values = outputs.into_iter().map(|output| output.and_then(Payload::into_inline));
                Some(Ok(Outcome::Done(values.collect())))
            }
            Self::Failed(error) => Some(Err(error.into())),
            Self::Event(_) => None,
        }
    }
}

/// Resolves the outputs of a reply. The flag reports whether any was stored in a blob.
pub(super) async fn outputs(outputs: Vec<Option<Payload>>, blobs: &dyn BlobStore) -> Result<(Outputs, bool)> {
    let mut values = Vec::with_capacity(outputs.len());
    let mut has_blobs = false;
    for output in outputs {
        has_blobs |= matches!(output, Some(Payload::Blob(_)));
        values.push(match output {
            Some(output) => Some(output.load(blobs).await?),
            None => None,
        });
    }
    Ok((values.into_iter().collect(), has_blobs))
}

async fn move_to_blobs(
    values: Vec<Option<Payload>>,
    holder: &str,
    blobs: &dyn BlobStore,
) -> Result<Vec<Option<Payload>>> {
    let mut moved = Vec::with_capacity(values.len());
    for value in values {
        moved.push(match value {
            Some(value) => Some(value.into_blob(holder, blobs).await?),
            None => None,
        });
    }
    Ok(moved)
}

#[cfg(test)]
mod tests {
    use kailash_core::{exec::MemoryBlobStore, value};

    use super::*;

    fn task(input: Value) -> TaskMessage {
        TaskMessage {
            reply_to: "r".into(),
            call: 7,
            run: RunId::from_u128(1),
            unit: Vec::new(),
            attempt: 1,
            left_ms: Some(5),
            timeout_ms: None,
            chain: Arc::default(),
            at_most_once: true,
            definition: Bytes::from_static(b"recipe"),
            inputs: vec![None, Some(Payload::Inline(input))],
            extra: vec![("x".into(), value!(1))],
            trace: None,
            logical_time: None,
            unread: Vec::new(),
            format: current_format(),
        }
    }

    #[tokio::test]
    async fn task_round_trips_with_large_inputs_in_blobs() {
        let blobs = MemoryBlobStore::default();
        for (input, expect_blobs) in
            [(value!({"a": [1, 2.5, null]}), false), (Value::bytes(vec![3; 1 << 20]), true)]
        {
            let (bytes, has_blobs) = task(input.clone()).encode("r/7", &blobs).await.unwrap();
            assert_eq!(has_blobs, expect_blobs);
            assert!(bytes.len() < 1000, "{}", bytes.len());
            let mut decoded: TaskMessage = decode(&bytes).unwrap();
            assert_eq!((decoded.call, &*decoded.definition), (7, &b"recipe"[..]));
            assert_eq!(matches!(decoded.inputs[1], Some(Payload::Blob(_))), expect_blobs);
            let inputs = decoded.inputs(&blobs).await.unwrap();
            assert_eq!((inputs.get(0), inputs.get(1)), (None, Some(&input)));
            assert_eq!(inputs.extra().count(), 1);
        }
    }

    #[tokio::test]
    async fn reply_uses_the_format_of_its_task() {
        let blobs = MemoryBlobStore::default();
        let format = FormatVersion::new(current_format().major - 1, 3);
        let task = TaskMessage::decode(&encode_for(format, &task(value!(1))).unwrap()).unwrap();
        assert_eq!(task.format, format);
        for size in [1, 1 << 20] {
            let output = Value::bytes(vec![3; size]);
            let encoded = match TaskReply::for_task(&task, Ok(Outputs::one(output).into())).encode().unwrap()
            {
                EncodedReply::Inline(bytes) => bytes,
                EncodedReply::Large(reply) => reply.encode_with_blobs("r/7", &blobs).await.unwrap(),
            };
            assert_eq!(decode_with_format::<TaskReply>(&encoded).unwrap().0, format);
        }
    }

    #[test]
    fn untraced_task_omits_the_trace_field() {
        let plain = encode(&task(value!(1))).unwrap();
        assert!(!plain.windows(5).any(|bytes| bytes == b"trace"));
        let traced = TaskMessage { trace: Some("00-1-2-01".into()), ..task(value!(1)) };
        assert_eq!(TaskMessage::decode(&encode(&traced).unwrap()).unwrap().trace, traced.trace);
    }
}
