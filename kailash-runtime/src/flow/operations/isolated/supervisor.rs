//! Supervises the child process of a node or a cycle, and restarts it until the flow ends.

use std::{
    process::{ExitStatus, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{Error, ErrorKind, Result, Retry, Text};
use tokio::{
    io::{AsyncRead, AsyncWrite, split},
    net::UnixListener,
    process::{Child, Command},
    time::timeout,
};

use super::{
    ipc::{ChildEvent, NODE_VAR, ParentCommand, SOCKET_FOLDER_VAR, control_socket_name},
    runtime::{IsolatedPhase, SupervisorState},
};
use crate::flow::{
    links::remote::{read, write},
    nodes::error_handling::backoff_delay,
};

/// How long a child may take to connect to its control socket.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a child may take to exit before it is killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The uptime after which a child counts as healthy, so that its restart backoff is reset.
const HEALTHY_UPTIME: Duration = Duration::from_secs(60);

/// Why the session with a child ended.
enum ChildExit {
    /// The flow has ended.
    Shutdown,
    /// The node failed permanently.
    Failed(Error),
    /// The process died or did not respond.
    Died(Error),
}

/// Keeps a process running for `node` and the other nodes on its cycle, until the flow ends.
///
/// # Errors
/// The error that stopped the node; a process that cannot be spawned.
pub(super) async fn supervise(flow: Arc<SupervisorState>, node: Text) -> Result<()> {
    let listener = flow.sockets.listen(&control_socket_name(&node))?;
    let mut attempt = 0;
    loop {
        let started = Instant::now();
        let mut process = spawn_child(&flow, &node)?;
        let exit = tokio::select! {
            exit = run_session(&flow, &node, &listener) => exit,
            status = process.wait() => ChildExit::Died(exit_error(status)),
        };
        let error = match exit {
            ChildExit::Shutdown => {
                wait_or_kill(&mut process).await;
                return Ok(());
            }
            ChildExit::Failed(error) => return Err(error),
            ChildExit::Died(error) => error,
        };
        wait_or_kill(&mut process).await;
        attempt = if started.elapsed() > HEALTHY_UPTIME { 1 } else { attempt + 1 };
        tracing::warn!(%node, attempt, %error, "node process died, restarting it");
        tokio::select! {
            () = tokio::time::sleep(backoff_delay(&error, attempt, 0.0).unwrap_or(HEALTHY_UPTIME)) => {}
            () = flow.wait_for_phase(IsolatedPhase::Ended) => return Ok(()),
        }
    }
}

fn spawn_child(flow: &SupervisorState, node: &str) -> Result<Child> {
    let mut command = Command::from((flow.command)());
    command.env(SOCKET_FOLDER_VAR, flow.sockets.folder()).env(NODE_VAR, node);
    // A separate process group, so that Ctrl-C in a terminal reaches only the parent, which then stops the children.
    command.process_group(0).kill_on_drop(true).stdin(Stdio::null());
    command.spawn().map_err(|error| {
        let message = format!("cannot start the process of a node: {error}");
        Error::new(ErrorKind::Unavailable, "flow.process", message)
    })
}

/// Accepts the connection of a child, then sends commands and receives events until the session ends.
async fn run_session(flow: &SupervisorState, node: &str, listener: &UnixListener) -> ChildExit {
    let timed_out = || std::io::ErrorKind::TimedOut.into();
    let stream = match timeout(CONNECT_TIMEOUT, listener.accept()).await.unwrap_or_else(|_| Err(timed_out()))
    {
        Ok((stream, _)) => stream,
        Err(error) => {
            return ChildExit::Died(Error::new(ErrorKind::Unavailable, "flow.process", error.to_string()));
        }
    };
    let (mut events, mut commands) = split(stream);
    tokio::select! {
        exit = receive_events(flow, node, &mut events) => exit,
        sent = send_commands(flow, &mut commands) => sent.map_or_else(ChildExit::Died, |()| ChildExit::Shutdown),
    }
}

/// Applies the events of a child to the shared state.
async fn receive_events(
    flow: &SupervisorState,
    node: &str,
    events: &mut (impl AsyncRead + Unpin),
) -> ChildExit {
    loop {
        match read(events).await {
            Ok((ChildEvent::Stats(report), _)) => flow.update_stats(*report),
            Ok((ChildEvent::Ended { results, is_finished }, _)) => {
                flow.record_ended(node, results, is_finished);
            }
            Ok((ChildEvent::Failed(error), _)) => return ChildExit::Failed(error.into()),
            Err(error) => return ChildExit::Died(error),
        }
    }
}

/// Sends a command for each phase of the flow, until it has ended.
async fn send_commands(flow: &SupervisorState, commands: &mut (impl AsyncWrite + Unpin)) -> Result<()> {
    write(commands, &flow.start_command(), &[]).await?;
    flow.wait_for_phase(IsolatedPhase::Stopping).await;
    if !flow.has_ended() {
        write(commands, &ParentCommand::Stop, &[]).await?;
        flow.wait_for_phase(IsolatedPhase::Ended).await;
    }
    write(commands, &ParentCommand::Shutdown, &[]).await
}

/// Waits for a process to exit, and kills it after the timeout.
async fn wait_or_kill(process: &mut Child) {
    if timeout(SHUTDOWN_TIMEOUT, process.wait()).await.is_err()
        && let Err(error) = process.kill().await
    {
        tracing::warn!(%error, "cannot kill a node process");
    }
}

fn exit_error(status: std::io::Result<ExitStatus>) -> Error {
    let message = status.map_or_else(|error| error.to_string(), |status| status.to_string());
    Error::new(ErrorKind::Unavailable, "flow.process", message).with_retry(Retry::Now)
}
