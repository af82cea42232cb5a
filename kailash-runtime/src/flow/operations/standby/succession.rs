//! How a part inherits from the deployment that it replaces: it asks the owners of the former parts for their records.
//!
//! ```text
//! heir           RecordRequest ──>
//! former owner                     Records ──> Records ──> the last Records, or Refused
//! ```

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Text, Workflow, log::SegmentLog, workflow::Params};
use serde::{Deserialize, Serialize};
use tokio::{runtime::Handle, time::timeout};

use super::{MovablePart, PartCopy, read_chunk, write_chunk};
use crate::{
    flow::{
        links::remote::{LinkTransport, PeerConnector, split_records},
        operations::change::{FormerLedgers, Inheritance},
        part::flow_change::FlowChange,
        storage::{
            commit_gate::CHUNK_BYTES,
            durable::{
                CheckpointStore, CheckpointWriter, Ledger, RecoveredCheckpoint, last_checkpoint_end,
                read_records, snapshot_before, state_lost,
            },
            layout::FlowLayout,
        },
    },
    task::blocking,
};

/// How long either side waits for the next message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The deployment of a placed flow that another one replaces. All its parts have stopped.
pub struct FormerDeployment {
    /// Its workflow.
    pub workflow: Workflow,
    /// Its parameters.
    pub params: Params,
    /// Whether it has inherited from an earlier one itself.
    pub is_heir: bool,
    /// Its nodes that have never started, and so have no ledgers.
    pub unstarted: Vec<Text>,
    /// Connects to the owner of each other node, which passes the connection to [`PartCopy::serve_heir`].
    pub owners: Arc<dyn PeerConnector>,
}

/// The records of a ledger from some point to its end.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::flow) enum RecordRange {
    /// Only the last record.
    Last,
    /// Those from the last snapshot on.
    State,
    /// Those from this index on.
    From(u64),
}

#[derive(Serialize, Deserialize)]
struct RecordRequest {
    ledger: Text,
    range: RecordRange,
}

#[derive(Serialize, Deserialize)]
enum RecordReply {
    /// The body holds records with these lengths.
    Records {
        lengths: Vec<u32>,
        is_last: bool,
    },
    Refused {
        code: Text,
        message: Text,
        is_temporary: bool,
    },
}

impl MovablePart {
    /// Fills `copy` with what the nodes of this part continue from the `former` deployment: their states, and the items that
    /// wait for them. Returns what has become of those items. The part must be [an heir](Self::into_heir). Blocks.
    ///
    /// Items that no node takes become dead letters in `staged_letters`, for
    /// [`DeadLetters::take_inherited`](crate::DeadLetters::take_inherited). That folder must not exist.
    ///
    /// # Errors
    /// Code `flow.state` if a state does not fit; kind `Unavailable` if a former part cannot be read; storage errors.
    ///
    /// # Panics
    /// Outside of a blocking thread of a tokio executor.
    pub fn inherit(
        &self,
        copy: &PartCopy,
        former: &FormerDeployment,
        staged_letters: &Path,
    ) -> Result<FlowChange> {
        let former_plan = self.runtime.plan_without_bodies(&former.workflow, &former.params)?;
        let former_layout = match former.is_heir {
            true => FlowLayout::of_heir(&former_plan),
            false => FlowLayout::of_movable(&former_plan),
        };

        // An earlier attempt may have been interrupted.
        for ledger in copy.0.ledgers.iter().filter(|ledger| ledger.log.next() > 0) {
            Handle::current().block_on(copy.finish(ledger.log.restart(0)?))?;
        }

        Inheritance {
            former_layout: &former_layout,
            former_ledgers: former,
            plan: &self.plan,
            layout: &self.layout,
            nodes: &self.nodes,
            store: &UnledCopy(copy),
            staged_letters,
            now: self.runtime.now(),
        }
        .write()
    }
}

/// A copy that no epoch has led yet, so that it has no standbys to wait for.
struct UnledCopy<'c>(&'c PartCopy);

impl CheckpointStore for UnledCopy<'_> {
    fn open_checkpoints(
        &self,
        name: &Text,
        outputs: usize,
        inputs: &str,
        _: Option<RecoveredCheckpoint>,
    ) -> Result<CheckpointWriter> {
        let (_, copy) = self.0.ledger(name)?;
        let mut empty = RecoveredCheckpoint::default();
        let ledger = Ledger::new(Arc::clone(&copy.log), self.0.0.flow, &mut empty, outputs, None);
        CheckpointWriter::resume(ledger, empty, name, inputs)
    }
}

impl FormerLedgers for FormerDeployment {
    fn read(
        &self,
        node: &Text,
        ledger: &Text,
        range: RecordRange,
        visit: &mut dyn FnMut(&[u8], bool) -> Result<()>,
    ) -> Result<()> {
        if self.unstarted.contains(node) {
            return Ok(());
        }

        let tokio = Handle::current();
        let at_node = |error: Error| error.at(format!("the former node `{node}`"));
        let request = RecordRequest { ledger: ledger.clone(), range };
        let mut stream = tokio.block_on(self.send(node, &request)).map_err(at_node)?;
        loop {
            let (records, is_last) = tokio.block_on(receive_records(&mut stream)).map_err(at_node)?;
            for (index, record) in records.iter().enumerate() {
                visit(record, is_last && index + 1 == records.len())?;
            }
            if is_last {
                return Ok(());
            }
        }
    }
}

impl FormerDeployment {
    async fn send(&self, node: &str, request: &RecordRequest) -> Result<Box<dyn LinkTransport>> {
        let reached = self.owners.reach(node).await;
        let mut stream =
            reached.map_err(|error| Error::new(ErrorKind::Unavailable, "link.away", error.to_string()))?;
        write_chunk(&mut stream, request, Vec::new(), None).await?;
        Ok(stream)
    }
}

/// Returns the next records, and whether they are the last.
async fn receive_records(stream: &mut Box<dyn LinkTransport>) -> Result<(Vec<Bytes>, bool)> {
    match in_time(read_chunk(stream)).await? {
        (RecordReply::Records { lengths, is_last }, body) => Ok((split_records(&lengths, body)?, is_last)),
        (RecordReply::Refused { code, message, is_temporary }, _) => {
            let kind = if is_temporary { ErrorKind::Unavailable } else { ErrorKind::Conflict };
            Err(Error::new(kind, code.to_string(), message.as_str()))
        }
    }
}

async fn in_time<T>(message: impl Future<Output = Result<T>>) -> Result<T> {
    match timeout(MESSAGE_TIMEOUT, message).await {
        Ok(result) => result,
        Err(_) => {
            Err(Error::new(ErrorKind::Unavailable, "link.broken", "the other host has stopped answering"))
        }
    }
}

impl PartCopy {
    /// Sends the records that an heir asks for over `transport`. The nodes of the part must have stopped for good.
    ///
    /// # Errors
    /// The connection has broken, or the records cannot be read.
    pub async fn serve_heir(&self, mut transport: Box<dyn LinkTransport>) -> Result<()> {
        let (request, _) = in_time(read_chunk(&mut transport)).await?;
        let Err(error) = self.send_records(request, &mut transport).await else { return Ok(()) };

        let refusal = RecordReply::Refused {
            code: error.code().into(),
            message: error.message().into(),
            is_temporary: error.kind() == ErrorKind::Unavailable,
        };
        in_time(write_chunk(&mut transport, &refusal, Vec::new(), None)).await?;
        Err(error)
    }

    async fn send_records(
        &self,
        request: RecordRequest,
        transport: &mut Box<dyn LinkTransport>,
    ) -> Result<()> {
        let log = Arc::clone(&self.ledger(&request.ledger)?.1.log);
        // This deletes nothing. It waits for the last writes of nodes that were cancelled.
        self.finish(log.truncate(u64::MAX)?).await?;

        let source = Arc::clone(&log);
        let (mut next, end) = blocking(move || bounds_of(&source, request.range)).await?;
        loop {
            let source = Arc::clone(&log);
            let records = blocking(move || read_records(&source, next..end, CHUNK_BYTES)).await?;
            next += records.len() as u64;

            let lengths =
                records.iter().map(|record| u32::try_from(record.len()).unwrap_or(u32::MAX)).collect();
            let reply = RecordReply::Records { lengths, is_last: next == end };
            write_chunk(transport, &reply, records, None).await?;
            if next == end {
                return Ok(());
            }
        }
    }
}

/// Returns the index of the first record of `range`, and the one after the last. Blocks.
fn bounds_of(log: &SegmentLog, range: RecordRange) -> Result<(u64, u64)> {
    let first = log.first();
    let end = last_checkpoint_end(log)?;
    let start = match range {
        RecordRange::From(index) if (first..=end).contains(&index) => index,
        RecordRange::From(_) => return Err(state_lost("the two ends of a link disagree about its items")),
        _ if first == end => end,
        RecordRange::Last => end - 1,
        RecordRange::State => snapshot_before(log, end)?.max(first),
    };
    Ok((start, end))
}
