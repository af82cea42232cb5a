//! The process of one node, or of those on a cycle.

use std::{path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::select_all;
use kailash_core::{
    Error, ErrorKind, Map, Registry, Result, Services, Text, Value, WorkflowBuilder, format::document_of,
    workflow::Params,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, split},
    net::UnixListener,
    time::{MissedTickBehavior, interval},
};

use super::words::{FOLDER, Given, NODE, News, Order, orders_of};
use crate::{
    flow::{
        Flow, FlowControl, FlowRuntime, Peers, SocketFolder,
        remote::{read, write},
    },
    plan::colocation_groups,
};

/// How often it tells how its node stands.
pub(super) const TICK: Duration = Duration::from_millis(250);

/// What this process does for a flow that an [`IsolatedRuntime`](super::IsolatedRuntime) began elsewhere: the work of one node, or of
/// those that are on a cycle together.
pub struct FlowPart {
    sockets: SocketFolder,
    node: Text,
}

impl FlowPart {
    /// What this process is for, if it was begun for a node. A program that begins itself again for each node looks here first.
    #[must_use]
    pub fn of_this_process() -> Option<Self> {
        let node = std::env::var(NODE).ok()?;
        Some(Self { sockets: SocketFolder::new(PathBuf::from(std::env::var_os(FOLDER)?)), node: node.into() })
    }

    /// Works until the flow is over, or whoever began it is gone.
    ///
    /// # Errors
    /// What keeps the node from working. The flow is told.
    pub async fn work(self, registry: &Registry, services: Services) -> Result<()> {
        let away = |error: std::io::Error| Error::new(ErrorKind::Unavailable, "flow.away", error.to_string());
        let wire = self.sockets.reach(&orders_of(&self.node)).await.map_err(away)?;
        let (mut orders, mut news) = split(wire);
        let Order::Begin { document, params, folder } = read(&mut orders).await?.0 else {
            return Err(Error::internal("the first order is not to begin"));
        };
        let worked = match self.begin(registry, services, (document, params), folder) {
            Ok((flow, listeners)) => {
                let control = flow.control();
                tokio::select! {
                    // Whoever gave the orders is gone: nobody waits for this.
                    obeyed = obey(&mut orders, &control) => return obeyed,
                    failed = tell(flow, &mut news) => failed,
                    failed = serve(listeners, &control) => failed,
                }
            }
            Err(error) => error,
        };
        write(&mut news, &News::Failed((&worked).into()), &[]).await?;
        Err(worked)
    }

    fn begin(
        &self,
        registry: &Registry,
        services: Services,
        (document, params): (Value, Given),
        folder: Option<PathBuf>,
    ) -> Result<(Flow, Vec<UnixListener>)> {
        let workflow = WorkflowBuilder::from(document_of(&document)?).build(registry)?;
        let (nodes, companions) = (workflow.nodes(), colocation_groups(&workflow));
        let lead = nodes.iter().position(|node| node.id == self.node);
        let here = nodes.iter().zip(companions).filter(|(_, companion)| Some(*companion) == lead);
        let here: Vec<Text> = here.map(|(node, _)| node.id.clone()).collect();
        let listeners = here.iter().map(|node| self.sockets.listen(node)).collect::<Result<_>>()?;
        let mut runtime = FlowRuntime::new(services).only(here, Arc::new(self.sockets.clone()));
        if let Some(folder) = folder {
            runtime = runtime.in_folder(folder);
        }
        Ok((runtime.start(&workflow, &Params::from(params))?, listeners))
    }
}

/// Does what it is told, until the flow is over.
async fn obey(orders: &mut (impl AsyncRead + Unpin), control: &FlowControl) -> Result<()> {
    loop {
        match read(orders).await?.0 {
            Order::Stop => control.stop(),
            Order::Over => return Ok(()),
            Order::Begin { .. } => return Err(Error::internal("it has begun already")),
        }
    }
}

/// Tells how the node stands, and how it ended. Returns only if something fails.
async fn tell(flow: Flow, news: &mut (impl AsyncWrite + Unpin)) -> Error {
    let control = flow.control();
    let mut ended = std::pin::pin!(flow.wait());
    let mut clock = interval(TICK);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let done: Option<Result<Map>> = tokio::select! {
            done = &mut ended => Some(done),
            _ = clock.tick() => None,
        };
        for figures in control.figures() {
            if let Err(error) = write(news, &News::Stands(figures.into()), &[]).await {
                return error;
            }
        }
        let results = match done {
            None => continue,
            Some(Err(error)) => return error,
            Some(Ok(results)) => results,
        };
        let ended = News::Ended { results, for_good: control.has_ended() };
        if let Err(error) = write(news, &ended, &[]).await {
            return error;
        }
        // What is on its links may still be wanted.
        std::future::pending::<()>().await;
    }
}

/// Serves the processes of the nodes behind these. Returns only if that cannot go on.
pub(super) async fn serve(listeners: Vec<UnixListener>, control: &FlowControl) -> Error {
    let served = listeners.into_iter().map(|listener| Box::pin(serve_at(listener, control)));
    select_all(served).await.0
}

async fn serve_at(listener: UnixListener, control: &FlowControl) -> Error {
    loop {
        let wire = match SocketFolder::accept(&listener).await {
            Ok(wire) => wire,
            Err(error) => return Error::new(ErrorKind::Unavailable, "flow.socket", error.to_string()),
        };
        let control = control.clone();
        tokio::spawn(async move {
            if let Err(error) = control.serve(wire).await {
                tracing::debug!(%error, "a process behind a link is gone");
            }
        });
    }
}
