//! Rollouts: brings versions of workflows, functions, flows and pipelines to the hosts of a cluster, or to this one.
//!
//! The decisions are those of [`kailash_edge::desired::FleetRollout`] and [`kailash_edge::fleet`].
//!
//! ```text
//! requests ──compare-and-set──> desired state ──> view ──> member: stages and serves through a subject
//!                                    ^                        │ reports, when asked
//!                                    └──compare-and-set── controller, on the leader
//! ```
//! Reports travel over the streams between hosts and are never stored, so only decisions write to Raft.

mod controller;
mod fleet;
mod member;
mod overview;
mod records;
mod requests;
mod service;
mod sets;
mod status;
mod store;
mod subject;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use futures_util::{FutureExt, future::BoxFuture};
use kailash_core::{Error, Result, Text, locks::MutexExt};
pub use kailash_edge::{
    desired::{DeploymentStrategy, RolloutOptions, RolloutState},
    fleet::{FleetHost, FleetHostStatus, FunctionMove, HealthAdvice, HostSelector},
};
use kailash_edge::{directory::HostProfile, monitor::Monitoring};
use kailash_host_base::{clock::HostClock, config::Config};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub(crate) use self::overview::SubjectOverview;
pub use self::{
    fleet::FleetMember,
    member::describe as describe_failure,
    requests::{MAX_VERSION_BYTES, RolloutRequest},
    sets::{SET_KIND, StableSet},
    status::{RolloutHostStatus, RolloutStatus},
    subject::{DocumentKind, RolloutSubject, SubjectVersion},
};
use self::{fleet::StatusChanges, member::MemberState, store::RolloutStore};
use crate::{
    directory::LoadProbe,
    placement::{Placement, RolloutLinks, RolloutReporter},
    rollout_reports::{MemberReport, ReportReply, ReportRequest, SubjectKey},
};

/// A handle to the rollouts of a host's cluster, or of the host alone if it does not listen for peers.
#[derive(Clone)]
pub struct Rollouts(Arc<RolloutService>);

struct RolloutService {
    profile: HostProfile,
    probe: LoadProbe,
    max_functions: usize,
    monitoring: Monitoring,
    /// `None` on a single host.
    links: Option<RolloutLinks>,
    store: RolloutStore,
    subjects: Mutex<BTreeMap<Text, Arc<dyn RolloutSubject>>>,
    /// What this host has staged and serves.
    members: Mutex<BTreeMap<SubjectKey, MemberState>>,
    status_changes: Mutex<BTreeMap<Text, StatusChanges>>,
}

impl Rollouts {
    /// Creates the service. It does nothing until it starts.
    #[doc(hidden)]
    pub fn new(config: &Config, placement: &Placement, monitoring: &Monitoring, clock: HostClock) -> Self {
        let (profile, probe) = placement.own_host();
        let links = placement.rollout_links();
        let coordinator = links.as_ref().map(|links| links.coordinator().clone());
        Self(Arc::new(RolloutService {
            profile,
            probe,
            max_functions: config.functions.max_functions,
            monitoring: monitoring.clone(),
            links,
            store: RolloutStore::new(config.host.data.join("rollouts"), coordinator, clock),
            subjects: Mutex::default(),
            members: Mutex::default(),
            status_changes: Mutex::default(),
        }))
    }

    /// Makes `subject` stage and serve the rollouts of `kind` on this host.
    #[doc(hidden)]
    pub fn register(&self, kind: &str, subject: Arc<dyn RolloutSubject>) {
        self.0.subjects.locked().insert(kind.into(), subject);
    }

    /// Returns whether this host serves what its cluster wants of it, as far as it can.
    #[doc(hidden)]
    pub fn is_caught_up(&self) -> bool {
        self.0.is_caught_up()
    }

    /// Returns the reachable hosts that should serve a version now, each with the URL of its API if it has one.
    /// It asks no other host.
    #[must_use]
    pub fn serving_hosts(&self, kind: &str, name: &str) -> Vec<(Text, Option<Text>)> {
        let view = self.0.store.view();
        let Some(record) = view.rollouts.get(&SubjectKey::new(kind, name)) else { return Vec::new() };
        let serves = |(host, _): &(FleetHost, Option<Text>)| {
            host.status != FleetHostStatus::Offline
                && record.value.rollout.assignment(&host.id).serving.is_some()
        };
        self.0.directory().into_iter().filter(serves).map(|(host, url)| (host.id, url)).collect()
    }
}

impl RolloutService {
    /// Runs all tasks until `stop` is cancelled or one of them fails.
    async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<()> {
        let mut tasks = JoinSet::new();
        let service = Arc::clone(&self);
        tasks.spawn(async move { service.store.follow().await }.boxed());
        tasks.spawn(Arc::clone(&self).run_members().boxed());
        tasks.spawn(Arc::clone(&self).control().boxed());
        tasks.spawn(Arc::clone(&self).settle_sets().boxed());
        tasks.spawn(Arc::clone(&self).track_statuses().boxed());
        let ended = tokio::select! {
            () = stop.cancelled() => Ok(()),
            Some(ended) = tasks.join_next() => match ended {
                Ok(Err(error)) => Err(error),
                Err(error) => Err(task_failed(&error)),
            },
        };
        tasks.shutdown().await;
        if stop.is_cancelled() {
            // A subject may hold a handle to this service.
            self.subjects.locked().clear();
            self.store.close().await;
        }
        ended
    }

    fn subject(&self, kind: &str) -> Option<Arc<dyn RolloutSubject>> {
        self.subjects.locked().get(kind).cloned()
    }
}

impl RolloutReporter for RolloutService {
    fn report<'a>(&'a self, request: &'a ReportRequest) -> BoxFuture<'a, ReportReply> {
        Box::pin(self.answer(request))
    }
}

fn task_failed(error: &tokio::task::JoinError) -> Error {
    Error::internal(format!("a rollout task failed: {error}"))
}
