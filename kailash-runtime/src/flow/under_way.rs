//! Watching and ending a flow.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use futures_util::future::join_all;
use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Value,
    node::{Outputs, RunScope},
};
use tokio::task::JoinSet;

use super::{
    durable::Store,
    figures::{Figures, NodeFigures},
    member::cancelled,
    remote::{Offer, Wire, serve, when_woken},
    renewal::Renewals,
    scope::{FlowScope, Phase},
    wiring::Gauge,
};

/// A flow under way. Dropping it gives up whatever is under way.
pub struct Flow {
    pub(super) control: FlowControl,
    pub(super) tasks: JoinSet<(usize, Text, Result<Outputs>)>,
    /// What durable links hold, and whether that stays when the flow has ended.
    pub(super) store: Option<Store>,
    pub(super) keeps: bool,
    /// What gets the items of links from elsewhere.
    pub(super) links: JoinSet<Result<()>>,
}

/// What the durable links of a flow hold that has its nodes in several processes. Nobody else can open it meanwhile.
pub struct FlowFolder(pub(super) Option<Store>);

impl FlowFolder {
    /// Forgets it, after all nodes have ended: started again, the flow begins anew.
    ///
    /// # Errors
    /// Failing storage.
    pub fn forget(self) -> Result<()> {
        self.0.map_or(Ok(()), |store| store.forget())
    }
}

impl Flow {
    /// What watches and ends the flow, to be kept while it is awaited.
    #[must_use]
    pub fn control(&self) -> FlowControl {
        self.control.clone()
    }

    /// Waits until the flow has ended: its sources have, or it was stopped, and everything arrived. Gives the outputs that
    /// are whole values, such as counts, by node and output. Replicas are named `NODE#1`, `NODE#2` and so on.
    ///
    /// # Errors
    /// What kept a node from going on; kind `Cancelled` if the flow was cancelled.
    pub async fn wait(mut self) -> Result<Map> {
        let scope = Arc::clone(&self.control.scope);
        let results = self.nodes().await?;
        let goes_on = scope.goes_on.load(Relaxed);
        if scope.alone && goes_on {
            let settled = join_all(self.control.offers.values().map(Offer::settle));
            tokio::select! {
                _ = settled => {}
                () = scope.reached(Phase::Cancelled) => return Err(cancelled()),
            }
        }
        if let (Some(store), false, false) = (&self.store, self.keeps, goes_on) {
            store.forget()?;
        }
        Ok(results)
    }

    /// Waits until every node here has ended, and gives what they did.
    async fn nodes(&mut self) -> Result<Map> {
        let mut results = Map::new();
        let mut failed: Option<Error> = None;
        loop {
            let joined = tokio::select! {
                joined = self.tasks.join_next() => joined,
                Some(link) = self.links.join_next() => {
                    let ended = link.unwrap_or_else(|error| Err(Error::internal(format!("a link: {error}"))));
                    if let Err(error) = ended {
                        self.control.cancel();
                        failed.get_or_insert(error);
                    }
                    continue;
                }
            };
            let Some(joined) = joined else { break };
            let (at, name, done) =
                joined.map_err(|error| Error::internal(format!("a task of a flow: {error}")))?;
            let member = &self.control.scope.plan.members[at];
            match done {
                Ok(outputs) => {
                    let named = member.outputs.iter().cloned().zip(outputs);
                    let given: Map = named.filter_map(|(name, value)| Some((name, value?))).collect();
                    if !given.is_empty() {
                        results.insert(name, Value::from(given));
                    }
                }
                // That others were cancelled, or stopped taking anything, is the echo of what failed first.
                Err(error) if error.kind() == ErrorKind::Cancelled => {}
                Err(error) if failed.is_some() => {
                    tracing::warn!(node = %name, %error, "a node failed as well");
                }
                Err(error) => failed = Some(error.at(format!("node `{name}`"))),
            }
        }
        match failed {
            Some(error) => Err(error),
            None if self.control.scope.is_cancelled() => Err(cancelled()),
            None => Ok(results),
        }
    }
}

impl Drop for Flow {
    fn drop(&mut self) {
        // Once its nodes have ended, other processes may still want what they gave.
        if !self.tasks.is_empty() {
            self.control.cancel();
        }
    }
}

/// Reaches a flow under way from elsewhere.
#[derive(Clone)]
pub struct FlowControl {
    pub(super) scope: Arc<FlowScope>,
    pub(super) gauges: Arc<[(usize, Gauge)]>,
    pub(super) figures: Arc<[(usize, Arc<Figures>)]>,
    /// The links to nodes elsewhere, by their numbers.
    pub(super) offers: Arc<BTreeMap<u32, Offer>>,
    /// What gives nodes something else to do.
    pub(super) renewals: Arc<[Renewals]>,
}

impl FlowControl {
    /// Asks the sources to end. What is on its way arrives, then the flow ends.
    pub fn stop(&self) {
        self.scope.turn_to(Phase::Stopping);
    }

    /// Gives up whatever is under way. A node that computes goes on until it looks whether it may
    /// ([`Context::check`](kailash_core::node::Context::check)).
    pub fn cancel(&self) {
        self.scope.turn_to(Phase::Cancelled);
    }

    /// Gives other processes nothing more. What durable links hold can be opened again then.
    pub async fn close(&self) {
        join_all(self.offers.values().map(Offer::close)).await;
    }

    /// Whether every node here came to its end by itself, so that nothing is left to do for another start.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.figures.iter().all(|(_, figures)| figures.has_ended()) && !self.scope.goes_on.load(Relaxed)
    }

    /// How every node of this process stands, in the order of the workflow.
    #[must_use]
    pub fn figures(&self) -> Vec<NodeFigures> {
        let of = |(at, figures): &(usize, Arc<Figures>)| {
            let arriving = self.gauges.iter().filter(|(to, _)| to == at);
            let waiting = arriving.map(|(_, gauge)| gauge.waiting()).sum();
            figures.told(&self.scope.plan.members[*at].id, waiting)
        };
        self.figures.iter().map(of).collect()
    }

    /// Gives the process at the other end of `wire` what it wants of the links to its nodes, until it goes away. Also after
    /// the nodes here have ended: there may be something on its way.
    ///
    /// # Errors
    /// Why it went away; kind `Cancelled` if the flow was cancelled.
    pub async fn serve(&self, wire: Box<dyn Wire>) -> Result<()> {
        tokio::select! {
            () = when_woken(self.scope.reached(Phase::Cancelled)) => Err(cancelled()),
            served = serve(&self.offers, &self.scope, wire) => served,
        }
    }
}
