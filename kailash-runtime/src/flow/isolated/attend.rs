//! The process of one node, or of those on a cycle, kept running until the flow is over.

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
    runtime::{Phase, Shared},
    words::{FOLDER, NODE, News, Order, orders_of},
};
use crate::flow::{
    failure::patiently,
    remote::{read, write},
};

/// How long a process may take until it asks for its orders.
const GREETING: Duration = Duration::from_secs(60);

/// How long it has to end once the flow is over.
const PATIENCE: Duration = Duration::from_secs(5);

/// A process that lived for so long was well: its next death is its first.
const WELL: Duration = Duration::from_secs(60);

/// Why a process is not needed, or not there, any more.
enum Gone {
    /// The flow is over.
    Over,
    /// The node cannot go on.
    Failed(Error),
    /// It died, or does not answer.
    Died(Error),
}

/// Keeps a process for `node`, and for those that are on a cycle with it, until the flow is over.
///
/// # Errors
/// What keeps the node from going on; a process that cannot be begun.
pub(super) async fn attend(flow: Arc<Shared>, node: Text) -> Result<()> {
    let listener = flow.sockets.listen(&orders_of(&node))?;
    let mut attempt = 0;
    loop {
        let began = Instant::now();
        let mut process = begin(&flow, &node)?;
        let gone = tokio::select! {
            gone = converse(&flow, &node, &listener) => gone,
            died = process.wait() => Gone::Died(death(died)),
        };
        let error = match gone {
            Gone::Over => {
                end(&mut process).await;
                return Ok(());
            }
            Gone::Failed(error) => return Err(error),
            Gone::Died(error) => error,
        };
        end(&mut process).await;
        attempt = if began.elapsed() > WELL { 1 } else { attempt + 1 };
        tracing::warn!(%node, attempt, %error, "the process of a node died, and is started again");
        tokio::select! {
            () = tokio::time::sleep(patiently(&error, attempt, 0.0).unwrap_or(WELL)) => {}
            () = flow.reached(Phase::Over) => return Ok(()),
        }
    }
}

fn begin(flow: &Shared, node: &str) -> Result<Child> {
    let mut command = Command::from((flow.command)());
    command.env(FOLDER, flow.sockets.folder()).env(NODE, node);
    // Ctrl-C in a terminal is for the flow, which tells it.
    command.process_group(0).kill_on_drop(true).stdin(Stdio::null());
    command.spawn().map_err(|error| {
        let message = format!("the process of a node cannot be begun: {error}");
        Error::new(ErrorKind::Unavailable, "flow.process", message)
    })
}

/// Gives a process its orders, and hears its news, until it is gone.
async fn converse(flow: &Shared, node: &str, listener: &UnixListener) -> Gone {
    let silent = || std::io::ErrorKind::TimedOut.into();
    let wire = match timeout(GREETING, listener.accept()).await.unwrap_or_else(|_| Err(silent())) {
        Ok((wire, _)) => wire,
        Err(error) => {
            return Gone::Died(Error::new(ErrorKind::Unavailable, "flow.process", error.to_string()));
        }
    };
    let (mut news, mut orders) = split(wire);
    tokio::select! {
        gone = hear(flow, node, &mut news) => gone,
        told = tell(flow, &mut orders) => told.map_or_else(Gone::Died, |()| Gone::Over),
    }
}

/// Takes in how the node stands.
async fn hear(flow: &Shared, node: &str, news: &mut (impl AsyncRead + Unpin)) -> Gone {
    loop {
        match read(news).await {
            Ok((News::Stands(stands), _)) => flow.stands(stands.into()),
            Ok((News::Ended { results, for_good }, _)) => flow.ended(node, results, for_good),
            Ok((News::Failed(error), _)) => return Gone::Failed(error.into()),
            Err(error) => return Gone::Died(error),
        }
    }
}

/// Gives the orders, until the flow is over.
async fn tell(flow: &Shared, orders: &mut (impl AsyncWrite + Unpin)) -> Result<()> {
    write(orders, &flow.begin(), &[]).await?;
    flow.reached(Phase::Stopping).await;
    if !flow.is_over() {
        write(orders, &Order::Stop, &[]).await?;
        flow.reached(Phase::Over).await;
    }
    write(orders, &Order::Over, &[]).await
}

/// Waits until a process has ended, and ends it if it does not.
async fn end(process: &mut Child) {
    if timeout(PATIENCE, process.wait()).await.is_err()
        && let Err(error) = process.kill().await
    {
        tracing::warn!(%error, "a process cannot be ended");
    }
}

fn death(status: std::io::Result<ExitStatus>) -> Error {
    let how = status.map_or_else(|error| error.to_string(), |status| status.to_string());
    Error::new(ErrorKind::Unavailable, "flow.process", how).with_retry(Retry::Now)
}
