//! The functions of a host and its cluster: WebAssembly and Python, called by name.
//!
//! ```text
//! deploy ──> rollout ──stage──> loader: artifact, from a peer if needed ──serve──> FunctionRuntime ──> metrics
//! invoke ──> this host's runtime, or a stream to a host that serves the function
//! dispatch ──> a run with one `Function` node ──> invoke
//! ```

mod artifact_peers;
mod deploy;
mod dispatch;
mod invoke;
mod listing;
mod loader;
mod local;
mod metrics;
mod node;
mod peers;
mod python;

use std::sync::{Arc, Weak, atomic::AtomicUsize};

use kailash_core::{Error, ErrorKind, Registry, Result, Text};
use kailash_host_base::{artifacts::Artifacts, metrics::Metrics, service::HostService};
use kailash_host_runs::{runs::Runs, workflows::Workflows};
use tokio::sync::SetOnce;

pub(crate) use self::artifact_peers::ArtifactPeers;
pub use self::deploy::check_name;
pub use self::{
    deploy::{FunctionCode, FunctionDeployment, FunctionLanguage},
    invoke::FunctionCall,
    listing::{FunctionInfo, FunctionLogLine, FunctionVersionInfo},
};
use self::{loader::FunctionLoader, local::LocalFunctions, metrics::FunctionMetrics};
use crate::{
    placement::{HostParts, Placement},
    rollout_reports::FUNCTION_KIND as KIND,
    rollouts::Rollouts,
};

/// A handle to the functions of a host's cluster.
#[derive(Clone)]
pub struct Functions(Arc<FunctionService>);

struct FunctionService {
    local: Arc<LocalFunctions>,
    placement: Placement,
    rollouts: Rollouts,
    runs: Runs,
    workflows: Workflows,
    /// An error if the program has a type of its own with the name `Function`.
    node_type: Result<()>,
    /// Counts forwarded calls, so that the hosts take turns.
    next_host: AtomicUsize,
}

/// A weak handle for the node types, which are registered before the functions start.
#[derive(Clone, Default)]
struct FunctionsLink(Arc<SetOnce<Weak<FunctionService>>>);

impl FunctionsLink {
    fn connect(&self, functions: &Functions) {
        // A host starts its functions once.
        drop(self.0.set(Arc::downgrade(&functions.0)));
    }

    /// Waits until the functions have started.
    async fn get(&self) -> Result<Functions> {
        let stopped = || Error::new(ErrorKind::Unavailable, "function.unavailable", "the host has stopped");
        self.0.wait().await.upgrade().map(Functions).ok_or_else(stopped)
    }
}

/// The functions of a host that is starting.
pub struct FunctionsSetup {
    link: FunctionsLink,
    node_type: Result<()>,
}

impl FunctionsSetup {
    /// Registers the node type `Function`. Its nodes wait until the functions have started.
    pub fn register(registry: &mut Registry) -> Self {
        let link = FunctionsLink::default();
        Self { node_type: node::register(registry, link.clone()), link }
    }

    /// Makes the host follow the rollouts of functions. Starts no task and creates no file.
    pub fn open(
        self,
        host: &HostParts<'_>,
        placement: &Placement,
        rollouts: &Rollouts,
        artifacts: &Artifacts,
    ) -> Functions {
        let loader = FunctionLoader {
            limits: host.config.functions.clone(),
            artifacts: artifacts.clone(),
            peers: ArtifactPeers::of(host.cluster, placement),
            services: host.services.clone(),
            #[cfg(feature = "wasm")]
            sandbox: host.services.get().cloned().unwrap_or_else(|| host.config.sandbox()),
        };
        let local = Arc::new(LocalFunctions::new(&host.profile.id, loader));
        rollouts.register(KIND, Arc::clone(&local) as _);
        let functions = Functions(Arc::new(FunctionService {
            local,
            placement: placement.clone(),
            rollouts: rollouts.clone(),
            runs: host.runs.clone(),
            workflows: host.workflows.clone(),
            node_type: self.node_type,
            next_host: AtomicUsize::new(0),
        }));
        self.link.connect(&functions);
        placement.serve_functions(Arc::<FunctionService>::downgrade(&functions.0));
        if let Some(node_artifacts) = host.services.get::<kailash_nodes_kit::artifacts::NodeArtifacts>() {
            let link = self.link;
            node_artifacts.connect(move |hash| {
                let link = link.clone();
                async move { link.get().await?.0.local.loader.fetch(hash).await.map(Vec::from) }
            });
        }
        functions
    }
}

impl Functions {
    fn host(&self) -> &Text {
        self.0.local.runtime.host()
    }

    fn placement(&self) -> &Placement {
        &self.0.placement
    }
}

impl HostService for Functions {
    fn register_metrics(&self, metrics: &Metrics) {
        metrics.register(FunctionMetrics(self.0.local.runtime.metrics().clone()));
    }
}
