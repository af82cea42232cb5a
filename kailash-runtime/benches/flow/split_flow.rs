//! Runs a flow whose nodes are split across two processes.
//!
//! ```text
//! sender process: source ═══ link ═══> the other nodes: this process
//! ```

use std::{path::Path, sync::Arc};

use kailash_core::{Services, Text, Workflow, workflow::Params};
use kailash_runtime::{Flow, FlowRuntime, LinkTransport, PeerConnector};

use super::{
    BenchResult,
    sender::SenderProcess,
    socket::{SenderAddress, SocketKind},
};

/// Starts the `local_nodes` of `workflow`, which connect to the other nodes through `peers`. Their ledgers are stored
/// in `folder`.
pub(super) fn start(
    workflow: &Workflow,
    local_nodes: &[&str],
    peers: impl PeerConnector + 'static,
    folder: &Path,
) -> BenchResult<Flow> {
    // Each process has its own folder.
    let folder = folder.join(std::process::id().to_string());
    let local_nodes = local_nodes.iter().map(|node| Text::from(*node));
    let runtime = FlowRuntime::new(Services::default())
        .in_folder(folder)
        .only(local_nodes, Arc::new(peers))
        .standalone();
    Ok(runtime.start(workflow, &Params::new())?)
}

/// Runs the source of `workflow` and serves its items over `transport` until the peer disconnects.
pub(super) async fn send(
    workflow: &Workflow,
    source: &str,
    transport: Box<dyn LinkTransport>,
    folder: &Path,
) -> BenchResult {
    // A source has no incoming links, so it never connects to a peer.
    let no_peers = SenderAddress { socket: SocketKind::Unix, address: String::new() };
    let flow = start(workflow, &[source], no_peers, folder)?;
    let control = flow.control();
    // Serve in a spawned task, as every real server of flows does.
    tokio::spawn(async move { control.serve(transport).await }).await??;
    Ok(())
}

/// Terminates the sender process, then stops the flow.
///
/// # Errors
/// As [`SenderProcess::terminate`]; the error of the flow.
pub(super) async fn shutdown(sender: SenderProcess, flow: Flow) -> BenchResult {
    // The sender goes first, because it would fail without the flow.
    sender.terminate()?;
    flow.control().stop();
    flow.wait().await?;
    Ok(())
}
