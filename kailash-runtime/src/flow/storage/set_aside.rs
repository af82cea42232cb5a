//! The states of removed nodes, which wait for a version in which those nodes return.
//!
//! A flow on one host gives each a ledger, which its layout names. The hosts of a placed flow know its ledgers from the
//! document alone. So there the first node carries these states as entries of its own, and they move and are copied with it.

use kailash_core::{Result, Text, Value, node::is_runtime_entry};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    codec,
    durable::{CheckpointWriter, SavedState},
    layout::{FlowLayout, NodeLayout},
    layout_index::LayoutIndex,
};

/// The size of one such entry, which must fit into a record.
const CHUNK_BYTES: usize = 1 << 20;

/// A removed node of a placed flow, with the state of each replica.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::flow) struct SetAsideNode {
    pub(in crate::flow) node: NodeLayout,
    pub(in crate::flow) states: Vec<SavedState>,
}

/// A [`SetAsideNode`] without its states, which is all that a plan needs.
#[derive(Serialize, Deserialize)]
struct ReportedNode {
    node: NodeLayout,
}

/// Returns the key of the entry with the chunk `number`.
pub(in crate::flow) fn set_aside_key(number: usize) -> Text {
    format!("\0set aside/{number}").into()
}

/// Returns whether the `states` of the removed `node` would matter to it if it returned.
pub(in crate::flow) fn is_worth_keeping(node: &NodeLayout, states: &[SavedState]) -> bool {
    let has_state = states.iter().flat_map(|state| state.entries.keys()).any(|name| !is_runtime_entry(name));
    // A source keeps its position even at its end, so that it does not emit its items again if it returns.
    let has_emitted_all = !node.inputs.is_empty() && states.iter().any(|state| state.end.is_some());
    has_state && !has_emitted_all
}

/// Returns the node whose first replica carries the states.
pub(in crate::flow) fn carrier_of(layout: &FlowLayout) -> Option<&NodeLayout> {
    layout.nodes.iter().find(|node| !node.ledgers.is_empty())
}

/// Adds `nodes` to the state of the `carrier`.
pub(in crate::flow) fn put_into(carrier: &mut SavedState, nodes: &[SetAsideNode]) -> Result<()> {
    if nodes.is_empty() {
        return Ok(());
    }

    let mut bytes = Vec::new();
    codec::encode(&mut bytes, &nodes)?;
    for (number, chunk) in bytes.chunks(CHUNK_BYTES).enumerate() {
        carrier.entries.insert(set_aside_key(number), Value::bytes(chunk.to_vec()));
    }
    Ok(())
}

/// Removes the nodes from the state of a `carrier`, and returns them, oldest first.
pub(in crate::flow) fn take_from(carrier: &mut SavedState) -> Result<Vec<SetAsideNode>> {
    decode_chunks((0..).map_while(|number| carrier.entries.remove(&set_aside_key(number))))
}

fn decode_chunks<T: DeserializeOwned>(chunks: impl Iterator<Item = Value>) -> Result<Vec<T>> {
    let mut bytes = Vec::new();
    for chunk in chunks {
        if let Some(chunk) = chunk.as_bytes() {
            bytes.extend_from_slice(chunk);
        }
    }

    if bytes.is_empty() { Ok(Vec::new()) } else { codec::decode(&mut &bytes[..]) }
}

/// Returns the removed nodes of `layout`, oldest first, by the [report](report_of) of its carrier.
pub(in crate::flow) fn reported_nodes(layout: &FlowLayout, report: &[u8]) -> Result<Vec<NodeLayout>> {
    let reported: Vec<ReportedNode> = codec::decode(&mut &report[..])?;
    let layout = LayoutIndex::new(layout);
    Ok(reported
        .into_iter()
        .map(|removed| removed.node)
        .filter(|node| layout.node(&node.id).is_none())
        .collect())
}

/// Encodes the nodes whose states `checkpoints` carry, if any. The health of the carrier takes this report to the host
/// that plans a change.
///
/// # Errors
/// The entries are corrupt.
pub(in crate::flow) fn report_of(checkpoints: &CheckpointWriter) -> Result<Option<Vec<u8>>> {
    let chunks = (0..).map_while(|number| checkpoints.entry(&set_aside_key(number)).cloned());
    let nodes: Vec<ReportedNode> = decode_chunks(chunks)?;
    if nodes.is_empty() {
        return Ok(None);
    }

    let mut bytes = Vec::new();
    codec::encode(&mut bytes, &nodes)?;
    Ok(Some(bytes))
}
