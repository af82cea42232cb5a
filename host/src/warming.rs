//! Decides where a name is warmed: in the place where its work will run.
//!
//! ```text
//! a workflow ─┬─ this host may execute it ──> its runtime: the plan, local resources, workers
//!             └─ `place` sends it elsewhere ──> each member that may get its runs
//! a member ──> its own workflows, and those that this host sends there
//! ```

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Text, Workflow};
use kailash_edge::warming::{Warm, WarmReport, Warming};
use kailash_host_fleet::placement::{LocalWarmer, MemberWarmer, Placement};
use kailash_host_runs::{runs::Runs, workflows::Workflows};
use tokio::{sync::watch, time::Instant};

/// Connects the warming service in two steps, because runs resume, and may warm, before placement starts.
pub(crate) struct WarmingSetup(watch::Sender<Option<Arc<WarmingPlaces>>>);

impl WarmingSetup {
    /// Makes the host the target of `warming`. Requests wait for [`WarmingSetup::open`].
    pub(crate) fn serve(warming: Option<&Warming>, workflows: &Workflows) -> Self {
        let (sender, places) = watch::channel(None);
        if let Some(warming) = warming {
            warming.serve(Arc::new(HostWarmer { workflows: workflows.clone(), places }));
        }
        Self(sender)
    }

    pub(crate) fn open(self, id: &str, workflows: &Workflows, runs: &Runs, placement: &Placement) {
        let local = LocalWarmer::new(workflows, runs);
        self.0.send_replace(Some(Arc::new(WarmingPlaces {
            id: id.into(),
            local,
            members: placement.member_warmer(),
        })));
    }
}

struct HostWarmer {
    workflows: Workflows,
    places: watch::Receiver<Option<Arc<WarmingPlaces>>>,
}

impl HostWarmer {
    async fn places(&self) -> Result<Arc<WarmingPlaces>> {
        let mut places = self.places.clone();
        let opened = places.wait_for(Option::is_some).await.ok().and_then(|places| places.clone());
        opened
            .ok_or_else(|| Error::new(ErrorKind::Unavailable, "warming.stopped", "the host has not started"))
    }
}

#[async_trait]
impl Warm for HostWarmer {
    async fn warm(&self, name: &str) -> Result<WarmReport> {
        let places = self.places().await?;
        let started = Instant::now();
        let workflows = self.workflows.in_use(name);
        if workflows.is_empty() && places.has_host(name) {
            return Ok(WarmReport {
                what: places.warm_host(name, &self.workflows).await?,
                took: started.elapsed(),
            });
        }

        let mut what = match self.workflows.newest(name) {
            Ok(version) => format!("version {}: ", version.number),
            Err(unknown) if workflows.is_empty() => return Err(unknown),
            Err(_) => String::new(),
        };
        let mut descriptions = Vec::new();
        for workflow in &workflows {
            descriptions.push(places.warm_workflow(workflow).await?);
        }
        descriptions.dedup();
        what += &descriptions.join("; ");
        Ok(WarmReport { what, took: started.elapsed() })
    }

    fn knows(&self, name: &str) -> bool {
        !self.workflows.in_use(name).is_empty()
            || self.places.borrow().as_ref().is_some_and(|places| places.has_host(name))
    }
}

/// This host, and the other members if it has a cluster.
struct WarmingPlaces {
    id: Text,
    local: LocalWarmer,
    members: Option<MemberWarmer>,
}

impl WarmingPlaces {
    fn has_host(&self, id: &str) -> bool {
        self.id == id || self.members.as_ref().is_some_and(|members| members.has_member(id))
    }

    async fn warm_workflow(&self, workflow: &Workflow) -> Result<String> {
        let Err(rejection) = self.local.check_place(workflow) else { return self.local.warm(workflow).await };
        let Some(members) = &self.members else { return Err(rejection) };
        members.warm_workflow(workflow).await?.ok_or(rejection)
    }

    async fn warm_host(&self, id: &str, workflows: &Workflows) -> Result<String> {
        let Some(members) = self.members.as_ref().filter(|_| self.id != id) else {
            return self.local.warm_with_own(Vec::new()).await;
        };

        let mut forwarded = workflows.all_in_use();
        forwarded.retain(|workflow| self.local.check_place(workflow).is_err());
        members.warm_member(id, &forwarded).await
    }
}
