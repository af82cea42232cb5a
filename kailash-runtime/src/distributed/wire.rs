//! What travels between drivers and workers, in MessagePack: tasks one way, replies the other.

use std::sync::Arc;

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, FormatVersion, Map, Result, RunId, Text, Value, Workflow,
    event::EventKind,
    exec::BlobStore,
    node::{Inputs, Outcome, Outputs},
};
use serde::{Deserialize, Serialize};

pub(super) use super::format::{decode, encode};
use super::{
    chain::Then,
    format::{decode_with_format, encode_for, spoken},
};
use crate::journal::{Payload, StoredError, UnitPath};

/// The size of a message, in bytes, beyond which its values go into blobs.
const MAX_INLINE: usize = 256 << 10;

/// The code of the error that a worker answers with if the large inputs of a task are not there any more: it did not begin.
pub(super) const LOST_INPUTS: &str = "task.lost_inputs";

/// What a worker makes a body of.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Recipe {
    /// The node type, and its version at the driver.
    pub(super) type_name: Text,
    pub(super) version: u32,
    /// The node's id, config, and the names of its inputs.
    pub(super) node: Text,
    pub(super) config: Map,
    pub(super) inputs: Vec<Text>,
}

/// One attempt at one unit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Task {
    /// The stream that the answer goes to, and the number of the call there.
    pub(super) reply_to: Text,
    pub(super) call: u64,
    pub(super) run: RunId,
    pub(super) unit: UnitPath,
    pub(super) attempt: u32,
    /// How long the run may last still, in ms, and how long the body may take from when it begins.
    pub(super) left_ms: Option<u64>,
    pub(super) timeout_ms: Option<u64>,
    /// Whether it must not be done again if nobody knows whether it was done.
    pub(super) once: bool,
    /// An encoded [`Recipe`]: the same for all calls of a node.
    pub(super) recipe: Bytes,
    /// The nodes that follow it and nothing else.
    #[serde(default)]
    pub(super) then: Arc<[Then]>,
    pub(super) inputs: Vec<Option<Payload>>,
    /// Run parameters that go by name.
    pub(super) extra: Vec<(Text, Value)>,
    /// The `traceparent` of the node's span, if it is traced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) trace: Option<String>,
    /// What it was written in, and is answered in.
    #[serde(skip, default = "spoken")]
    pub(super) format: FormatVersion,
}

/// What is said of a call.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Reply {
    pub(super) call: u64,
    pub(super) told: Told,
    /// What became of the nodes that follow, as far as they were run.
    #[serde(default)]
    pub(super) ahead: Vec<Told>,
    /// What its driver reads.
    #[serde(skip, default = "spoken")]
    pub(super) format: FormatVersion,
}

/// What a worker tells.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Told {
    /// The body gave its outputs.
    Done(Vec<Option<Payload>>),
    /// It failed.
    Failed(StoredError),
    /// It tells whoever listens to the run, and goes on.
    Event(EventKind),
}

/// What a call is known by: who holds its blobs, and whom a cancellation is for.
pub(super) fn call_name(reply_to: &str, call: u64) -> String {
    format!("{reply_to}/{call}")
}

/// Where it is marked which tasks of a driver were sent and begun that must not be done twice: by call the entry, and once
/// it has begun a word of whoever did. A driver removes the mark of a call that is over.
pub(super) fn marks_name(reply_to: &str) -> String {
    format!("{reply_to}/once")
}

impl Recipe {
    /// How the body of node `node` of `workflow` is made.
    pub(super) fn of(workflow: &Workflow, node: usize) -> Result<Self> {
        let planned = &workflow.nodes()[node];
        let drafted = workflow.document().nodes.get(node);
        let config = drafted.ok_or_else(|| Error::internal("a node that no document has"))?.config.clone();
        let spec = planned.registered.spec();
        let (node, inputs) = (planned.id.clone(), planned.inputs.clone());
        Ok(Self { type_name: spec.name.into(), version: spec.version, node, config, inputs })
    }

    pub(super) fn encode(&self) -> Result<Bytes> {
        encode(self).map(Bytes::from)
    }
}

impl Task {
    /// The task in `bytes`.
    ///
    /// # Errors
    /// As [`decode`].
    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        let (format, task) = decode_with_format(bytes)?;
        Ok(Self { format, ..task })
    }

    /// The inputs, with those that lie in blobs.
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

    /// Whether all that it needs is here.
    pub(super) fn is_plain(&self) -> bool {
        let is_bounded = self.timeout_ms.is_some() || self.left_ms.is_some();
        !self.once
            && !is_bounded
            && self.then.is_empty()
            && !self.inputs.iter().flatten().any(|input| matches!(input, Payload::Blob(_)))
    }

    /// The inputs of a plain task, and the rest of it.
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

    /// The bytes of the task, and whether its inputs went into blobs that `holder` holds because they are large.
    pub(super) async fn encode(&self, holder: &str, blobs: &dyn BlobStore) -> Result<(Vec<u8>, bool)> {
        let bytes = encode(self)?;
        if bytes.len() <= MAX_INLINE {
            return Ok((bytes, false));
        }
        let inputs = apart(self.inputs.clone(), holder, blobs).await?;
        Ok((encode(&Self { inputs, ..self.clone() })?, true))
    }
}

impl Reply {
    /// What became of the body of a task.
    pub(super) fn to(task: &Task, outcome: Result<Outcome>) -> Self {
        Self { call: task.call, told: Told::of(outcome), ahead: Vec::new(), format: task.format }
    }

    /// The bytes of the reply, unless its outputs are so large that they must lie apart. What cannot be written says so.
    pub(super) fn encode(self) -> Result<Encoded> {
        let bytes = match encode_for(self.format, &self) {
            Ok(bytes) => bytes,
            Err(error) => return self.failed(error).map(Encoded::Whole),
        };
        let is_large = bytes.len() > MAX_INLINE && matches!(self.told, Told::Done(_));
        Ok(if is_large { Encoded::Large(self) } else { Encoded::Whole(bytes) })
    }

    /// The bytes of a reply whose outputs go into blobs that `holder` holds. What cannot lie there says so.
    pub(super) async fn encode_apart(mut self, holder: &str, blobs: &dyn BlobStore) -> Result<Vec<u8>> {
        if let Told::Done(outputs) = self.told {
            self.told = match apart(outputs, holder, blobs).await {
                Ok(outputs) => Told::Done(outputs),
                Err(error) => Told::of(Err(error)),
            };
        }
        // What was done ahead is done again then: it saves small steps, not large values.
        encode_for(self.format, &Self { ahead: Vec::new(), ..self })
    }

    fn failed(self, error: Error) -> Result<Vec<u8>> {
        encode_for(self.format, &Self { told: Told::of(Err(error)), ahead: Vec::new(), ..self })
    }
}

/// A reply on its way.
pub(super) enum Encoded {
    /// All of it.
    Whole(Vec<u8>),
    /// One whose outputs must lie apart.
    Large(Reply),
}

impl Told {
    pub(super) fn of(outcome: Result<Outcome>) -> Self {
        match outcome {
            Ok(Outcome::Done(outputs)) => {
                Self::Done(outputs.into_iter().map(|output| output.map(Payload::Inline)).collect())
            }
            Ok(Outcome::Suspend(_)) => Self::Failed((&Error::internal("a body was suspended away")).into()),
            Err(error) => Self::Failed((&error).into()),
        }
    }

    /// The kind and code of a failure.
    pub(super) fn failure(&self) -> Option<(ErrorKind, &str)> {
        match self {
            Self::Failed(error) => Some(error.kind_and_code()),
            Self::Done(_) | Self::Event(_) => None,
        }
    }

    /// What became of a body, if all of it is here.
    pub(super) fn outcome(self) -> Option<Result<Outcome>> {
        match self {
            Self::Done(outputs) => {
                let is_here = |output: &Option<Payload>| !matches!(output, Some(Payload::Blob(_)));
                let outputs = outputs.iter().all(is_here).then_some(outputs)?;
                let values = outputs.into_iter().map(|output| output.and_then(Payload::into_inline));
                Some(Ok(Outcome::Done(values.collect())))
            }
            Self::Failed(error) => Some(Err(error.into())),
            Self::Event(_) => None,
        }
    }
}

/// The outputs that a reply holds, and whether some lay in blobs.
pub(super) async fn outputs(outputs: Vec<Option<Payload>>, blobs: &dyn BlobStore) -> Result<(Outputs, bool)> {
    let mut values = Vec::with_capacity(outputs.len());
    let mut held = false;
    for output in outputs {
        held |= matches!(output, Some(Payload::Blob(_)));
        values.push(match output {
            Some(output) => Some(output.load(blobs).await?),
            None => None,
        });
    }
    Ok((values.into_iter().collect(), held))
}

async fn apart(
    values: Vec<Option<Payload>>,
    holder: &str,
    blobs: &dyn BlobStore,
) -> Result<Vec<Option<Payload>>> {
    let mut apart = Vec::with_capacity(values.len());
    for value in values {
        apart.push(match value {
            Some(value) => Some(value.into_blob(holder, blobs).await?),
            None => None,
        });
    }
    Ok(apart)
}

#[cfg(test)]
mod tests {
    use kailash_core::{exec::MemoryBlobStore, value};

    use super::*;

    fn task(input: Value) -> Task {
        Task {
            reply_to: "r".into(),
            call: 7,
            run: RunId::from_u128(1),
            unit: Vec::new(),
            attempt: 1,
            left_ms: Some(5),
            timeout_ms: None,
            then: Arc::default(),
            once: true,
            recipe: Bytes::from_static(b"recipe"),
            inputs: vec![None, Some(Payload::Inline(input))],
            extra: vec![("x".into(), value!(1))],
            trace: None,
            format: spoken(),
        }
    }

    #[tokio::test]
    async fn a_task_arrives_as_it_was_with_large_inputs_apart() {
        let blobs = MemoryBlobStore::default();
        for (input, apart) in [(value!({"a": [1, 2.5, null]}), false), (Value::bytes(vec![3; 1 << 20]), true)]
        {
            let (bytes, held) = task(input.clone()).encode("r/7", &blobs).await.unwrap();
            assert_eq!(held, apart);
            assert!(bytes.len() < 1000, "{}", bytes.len());
            let mut again: Task = decode(&bytes).unwrap();
            assert_eq!((again.call, &*again.recipe), (7, &b"recipe"[..]));
            assert_eq!(matches!(again.inputs[1], Some(Payload::Blob(_))), apart);
            let inputs = again.inputs(&blobs).await.unwrap();
            assert_eq!((inputs.get(0), inputs.get(1)), (None, Some(&input)));
            assert_eq!(inputs.extra().count(), 1);
        }
    }

    #[tokio::test]
    async fn an_answer_is_written_in_the_format_of_its_task() {
        let blobs = MemoryBlobStore::default();
        let format = FormatVersion::new(spoken().major - 1, 3);
        let task = Task::decode(&encode_for(format, &task(value!(1))).unwrap()).unwrap();
        assert_eq!(task.format, format);
        for size in [1, 1 << 20] {
            let given = Value::bytes(vec![3; size]);
            let answer = match Reply::to(&task, Ok(Outputs::one(given).into())).encode().unwrap() {
                Encoded::Whole(bytes) => bytes,
                Encoded::Large(reply) => reply.encode_apart("r/7", &blobs).await.unwrap(),
            };
            assert_eq!(decode_with_format::<Reply>(&answer).unwrap().0, format);
        }
    }

    #[test]
    fn a_task_that_nobody_traces_says_nothing_of_it() {
        let plain = encode(&task(value!(1))).unwrap();
        assert!(!plain.windows(5).any(|bytes| bytes == b"trace"));
        let traced = Task { trace: Some("00-1-2-01".into()), ..task(value!(1)) };
        assert_eq!(Task::decode(&encode(&traced).unwrap()).unwrap().trace, traced.trace);
    }
}
