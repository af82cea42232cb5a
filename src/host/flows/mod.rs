//! The flows of a host: registered workflows that it keeps running, whoever asked for that.
//!
//! ```text
//! deploy ──> flow.json ──> attend: start ──> wait ──> ended
//!                             ^               └─ failed ──> after a while ─┐
//!                             └───────────────────────────────────────────┘
//! ```

mod attend;
mod metrics;
#[cfg(feature = "redis")]
mod over_redis;
mod peers;
mod starter;
mod state;
mod store;
mod watch;

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Services, Text, nearest, workflow::Params};
use kailash_runtime::{FlowControl, FlowRuntime};

pub(super) use self::metrics::FlowMetrics;
pub(crate) use self::peers::{PROTOCOL, SECRET};
pub(super) use self::watch::FlowWatch;
use self::{
    attend::{Attended, What},
    peers::HostPeers,
    starter::{Parts, Starter},
    store::{Order, Store, Wanted},
};
pub use self::{
    peers::Elsewhere,
    state::{FlowState, Noted, Standing},
    store::Isolate,
};
use super::{
    caller_params::{self, InputRights},
    config::{Config, DistributedSection},
    unusable::UnusableFiles,
    workflows::{Version, Workflows},
};

/// How many flows a host has at most.
const MAX_FLOWS: usize = 1000;

/// How long a flow has to stop before what is under way is given up.
const PATIENCE: Duration = Duration::from_secs(10);

/// Where the nodes of a flow work, if not all of them in the process of one host.
#[derive(Debug, Default)]
pub struct Places {
    /// Those that work at other hosts.
    pub elsewhere: Elsewhere,
    /// How they are kept apart, if they are.
    pub isolate: Option<Isolate>,
}

/// A handle to the flows of a host.
#[derive(Clone)]
pub struct Flows(Arc<Inner>);

/// What starts a flow, and its way to other hosts if it has nodes there.
type Starting = (Starter, Option<Arc<HostPeers>>);

struct Inner {
    workflows: Workflows,
    services: Services,
    store: Arc<Store>,
    /// Where flows reach hosts that cannot be reached by themselves.
    redis: DistributedSection,
    /// What does the work of nodes that have processes of their own.
    parts: Parts,
    flows: Mutex<BTreeMap<Text, Arc<Attended>>>,
    /// One change at a time; none any more once it is true.
    changing: tokio::sync::Mutex<bool>,
}

impl Flows {
    /// The flows of a host, those that should run started. Blocks.
    pub(super) fn open(
        workflows: Workflows,
        services: Services,
        config: &Config,
        unusable: &UnusableFiles,
    ) -> Self {
        let (flows, changing) = (Mutex::default(), tokio::sync::Mutex::default());
        let store = Arc::new(Store::new(&config.host.data));
        let (command, folder) = (config.flows.part.clone().into(), config.host.folder.clone());
        let policy = kailash_nodes::policy::NodePolicy::of(&services);
        let (redis, parts) = (config.distributed.clone(), Parts { command, folder, policy });
        let this = Self(Arc::new(Inner { workflows, services, store, redis, parts, flows, changing }));
        for (name, order) in this.0.store.all(unusable) {
            let version = this.version(&name, Some(order.version));
            let begun = version.and_then(|version| this.begin(&name, &order, &version));
            if let Err(error) = begun {
                unusable.report(&this.0.store.file(&name), "the flow cannot start", error.clone());
                this.lock().insert(name.clone(), Attended::lost(name, order, &error));
            }
        }
        this
    }

    /// Keeps the newest version of workflow `name` running, or version `number`, as `wanted`. One that runs already goes on as that says,
    /// if it has the same links, and is stopped first otherwise; what its durable links hold stays. A part that has ended of a flow over several
    /// hosts stays so until it is [removed](Self::remove).
    ///
    /// # Errors
    /// Kind `Missing` for an unknown workflow; code `flow.unfit` for what keeps it from being a flow; kind `Limit` for too many; kind
    /// `Unavailable` while the host stops; failing storage.
    pub async fn deploy(
        &self,
        name: &str,
        number: Option<u32>,
        parameters: Map,
        places: Places,
    ) -> Result<FlowState> {
        self.change(name, move |this, name| async move {
            let version = this.version(&name, number)?;
            if this.lock().len() >= MAX_FLOWS && !this.lock().contains_key(&name) {
                let message = format!("there are {MAX_FLOWS} flows already");
                return Err(Error::new(ErrorKind::Limit, "flow.limit", message).with_retry(Retry::Never));
            }
            let nodes: Vec<_> = version.workflow.nodes().iter().map(|node| &node.id).collect();
            let Places { elsewhere, isolate } = places;
            elsewhere.check(&nodes)?;
            let (version_number, wanted) = (version.number, Wanted::Running);
            let mut order = Order { version: version_number, parameters, elsewhere, isolate, wanted };
            if let Ok(before) = this.order(&name).await
                && before.wanted == Wanted::Ended
                && before.is_shared()
                && order.does_the_same(&before)
            {
                // Its other parts are not at their end, and would get everything again.
                order.wanted = Wanted::Ended;
            }
            let before = this.lock().get(&name).cloned();
            if let Some(flow) = before {
                let (starter, _) = this.fit(&name, &version, &order)?;
                // First of all: the flow may end, and note that, as soon as it goes on.
                this.keep(&name, &order).await?;
                if flow.renew(&starter, what_of(&version, order.clone())?).await {
                    return Ok(flow.state());
                }
            }
            this.replace(name, order, version).await
        })
        .await
    }

    /// Stops a flow until somebody starts it again.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.unknown`; kind `Unavailable` while the host stops; failing storage.
    pub async fn stop(&self, name: &str) -> Result<FlowState> {
        self.change(name, move |this, name| async move {
            let flow = this.find(&name)?;
            let order = this.order(&name).await?;
            if order.wanted == Wanted::Ended && order.is_shared() {
                // Other hosts may still want what it gave.
                return Ok(flow.state());
            }
            let order = Order { wanted: Wanted::Stopped, ..order };
            this.keep(&name, &order).await?;
            flow.stop(PATIENCE).await;
            Ok(flow.state())
        })
        .await
    }

    /// Stops a flow if it runs, and starts it.
    ///
    /// # Errors
    /// As [`Flows::deploy`]; kind `Missing`, code `flow.unknown`.
    pub async fn restart(&self, name: &str) -> Result<FlowState> {
        self.change(name, move |this, name| async move {
            this.find(&name)?;
            let order = this.order(&name).await?;
            if order.wanted == Wanted::Ended && order.is_shared() {
                let message = "the part of the flow that works here has ended, and the others would not begin anew with it";
                let error = Error::new(ErrorKind::Conflict, "flow.ended", message).with_retry(Retry::Never);
                return Err(error.with_hint("`kailash flow deploy` begins it anew at all its engines"));
            }
            let order = Order { wanted: Wanted::Running, ..order };
            let version = this.version(&name, Some(order.version))?;
            this.replace(name, order, version).await
        })
        .await
    }

    /// Stops a flow and forgets it, with all that its durable links hold.
    ///
    /// # Errors
    /// As [`Flows::stop`].
    pub async fn remove(&self, name: &str) -> Result<()> {
        self.change(name, move |this, name| async move {
            this.find(&name)?.stop(PATIENCE).await;
            this.lock().remove(&name);
            this.blocking(move |store| store.remove(&name)).await
        })
        .await
    }

    /// Starts a flow in the place of the one that was there, unless it is known before that it could not run.
    async fn replace(&self, name: Text, order: Order, version: Version) -> Result<FlowState> {
        self.fit(&name, &version, &order)?;
        self.keep(&name, &order).await?;
        let before = self.lock().get(&name).cloned();
        if let Some(flow) = before {
            flow.stop(PATIENCE).await;
            // It may have noted meanwhile that it had ended.
            self.keep(&name, &order).await?;
        }
        let flow = self.begin(&name, &order, &version)?;
        flow.settled().await;
        Ok(flow.state())
    }

    /// What starts a flow that can be started as far as is known.
    fn fit(&self, name: &str, version: &Version, order: &Order) -> Result<Starting> {
        let (starter, peers) = self.starter(name, version, order)?;
        let checked = starter.check(&version.workflow, &params_of(version, order)?);
        checked.map_err(|issues| unfit(&issues.into()))?;
        Ok((starter, peers))
    }

    async fn order(&self, name: &Text) -> Result<Order> {
        let name = name.clone();
        self.blocking(move |store| store.order(&name)).await
    }

    async fn keep(&self, name: &Text, order: &Order) -> Result<()> {
        let (name, order) = (name.clone(), order.clone());
        self.blocking(move |store| store.keep(&name, &order)).await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = Arc::clone(&self.0.store);
        let done = tokio::task::spawn_blocking(move || work(&store)).await;
        done.unwrap_or_else(|error| Err(Error::internal(format!("what is kept of flows: {error}"))))
    }

    /// Does a change to its end, also if whoever asked for it goes away.
    async fn change<T, Fut>(
        &self,
        name: &str,
        change: impl FnOnce(Self, Text) -> Fut + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        Fut: Future<Output = Result<T>> + Send,
    {
        let (this, name) = (self.clone(), Text::from(name));
        let changed = tokio::spawn(async move {
            let resting = this.0.changing.lock().await;
            if *resting {
                return Err(Error::new(ErrorKind::Unavailable, "host.stopping", "the host stops"));
            }
            change(this.clone(), name).await
        });
        changed.await.unwrap_or_else(|error| Err(Error::internal(format!("changing a flow: {error}"))))
    }

    /// How every flow stands, by name.
    #[must_use]
    pub fn all(&self) -> Vec<FlowState> {
        self.lock().values().map(|flow| flow.state()).collect()
    }

    /// How flow `name` stands.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.unknown`.
    pub fn one(&self, name: &str) -> Result<FlowState> {
        Ok(self.find(name)?.state())
    }

    /// Stops every flow; they go on with the next start of the host. What has not stopped after `patience` is given up.
    pub(super) async fn rest(&self, patience: Duration) {
        *self.0.changing.lock().await = true;
        let flows: Vec<_> = self.lock().values().cloned().collect();
        futures_util::future::join_all(flows.iter().map(|flow| flow.stop(patience))).await;
    }

    /// What the links of a flow from here to other hosts hold, for whoever knows its secret.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.secret`, for everybody else; kind `Unavailable` while it does not run.
    pub(crate) fn links(&self, name: &str, secret: &str) -> Result<FlowControl> {
        let flow = self.lock().get(name).filter(|flow| flow.admits(secret)).cloned();
        let unknown = || Error::missing("flow.secret", "no flow with this name has this secret");
        flow.ok_or_else(unknown)?.links()
    }

    /// Has a flow attended to.
    fn begin(&self, name: &Text, order: &Order, version: &Version) -> Result<Arc<Attended>> {
        let starter = self.starter(name, version, order)?;
        let what = what_of(version, order.clone())?;
        let flow = Attended::begin(name.clone(), starter, what, Arc::clone(&self.0.store));
        self.lock().insert(name.clone(), Arc::clone(&flow));
        Ok(flow)
    }

    /// What starts a flow, and its way to other hosts if it has nodes there.
    fn starter(&self, name: &str, version: &Version, order: &Order) -> Result<Starting> {
        let runtime =
            FlowRuntime::new(self.0.services.clone()).in_folder(self.0.store.links(name)).retain_ledgers();
        match (order.is_shared(), order.isolate) {
            (false, None) => return Ok((Starter::here(runtime), None)),
            (false, Some(Isolate::Process)) => return Ok((Starter::apart(runtime, &self.0.parts)?, None)),
            (true, None) => {}
            (true, Some(_)) => {
                let message = "the nodes of a flow over several hosts have no processes of their own";
                return Err(Error::new(ErrorKind::Conflict, "flow.isolate", message).with_retry(Retry::Never));
            }
        }
        let runtime = if order.wanted == Wanted::Ended { runtime.already_ended() } else { runtime };
        let nodes = version.workflow.nodes().iter().map(|node| node.id.clone());
        let here = nodes.filter(|node| !order.elsewhere.hosts.contains_key(node));
        let peers =
            Arc::new(HostPeers::new(name, &order.elsewhere, self.0.parts.policy.clone(), &self.0.redis)?);
        Ok((Starter::here(runtime.only(here, Arc::clone(&peers) as _).standalone()), Some(peers)))
    }

    fn version(&self, name: &str, number: Option<u32>) -> Result<Version> {
        match number {
            Some(number) => self.0.workflows.version(name, number),
            None => self.0.workflows.newest(name),
        }
    }

    fn find(&self, name: &str) -> Result<Arc<Attended>> {
        let flows = self.lock();
        flows.get(name).cloned().ok_or_else(|| {
            let error = Error::missing("flow.unknown", format!("there is no flow `{name}`"));
            match nearest(name, flows.keys().map(Text::as_str)) {
                Some(near) => error.with_hint(format!("did you mean `{near}`?")),
                None => error.with_hint("`kailash flow list` shows them"),
            }
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Text, Arc<Attended>>> {
        self.0.flows.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The version of workflow `name` that is deployed as a flow in the data folder, running or not. Blocks.
pub(super) fn deployed_version(data: &Path, name: &str) -> Option<u32> {
    Store::new(data).order(name).ok().map(|order| order.version)
}

/// Reports the flows in the data folder that cannot be read. Blocks.
pub(super) fn check(data: &Path, unusable: &UnusableFiles) {
    Store::new(data).read_all(unusable);
}

/// A workflow that is sound, but not as a flow with these parameters.
fn unfit(error: &Error) -> Error {
    let unfit = Error::new(ErrorKind::Conflict, "flow.unfit", error.message()).with_retry(Retry::Never);
    match error.hint() {
        Some(hint) => unfit.with_hint(hint),
        None => unfit,
    }
}

/// What a flow does that runs `version` as ordered.
fn what_of(version: &Version, order: Order) -> Result<What> {
    let params = params_of(version, &order)?;
    Ok(What { order, workflow: Some((version.workflow.clone(), params)) })
}

fn params_of(version: &Version, order: &Order) -> Result<Params> {
    let params = caller_params::params(&version.workflow, order.parameters.clone(), InputRights::All);
    params.map_err(|issues| unfit(&issues.into()))
}
