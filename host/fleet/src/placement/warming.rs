//! Warms workflows on this host, and asks other members to warm those that they execute.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{FutureExt, future::join_all};
use kailash_core::{Error, ErrorKind, Result, Workflow, format, workflow::Dialect};
use kailash_edge::orchestration::Failure;
use kailash_host_runs::{
    runs::{Runs, WeakRuns},
    workflows::Workflows,
};

use super::{
    Placement,
    client::ClusterClient,
    conflict,
    peers::{PeerStream, send_reply},
    protocol::{StreamRequest, WarmRequest},
    run_target::{available_members, eligible_members},
};

/// How long a member may take to warm. It is longer than the member's own limits, whose errors name the resource.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Warms workflows in the runtime of this host, which includes its workers.
pub struct LocalWarmer {
    workflows: Workflows,
    runs: WeakRuns,
}

impl LocalWarmer {
    /// Creates a warmer that holds `runs` weakly.
    pub fn new(workflows: &Workflows, runs: &Runs) -> Self {
        Self { workflows: workflows.clone(), runs: runs.downgrade() }
    }

    fn runs(&self) -> Result<Runs> {
        self.runs.upgrade().ok_or_else(stopped)
    }

    /// Checks that this host may execute `workflow`.
    ///
    /// # Errors
    /// Code `place.rejected`; code `warming.stopped`.
    pub fn check_place(&self, workflow: &Workflow) -> Result<()> {
        self.runs()?.check_place(workflow)
    }

    /// Warms `workflow`, and describes what is ready.
    ///
    /// # Errors
    /// The workflow cannot be planned, or one of its resources or workers is still cold.
    pub async fn warm(&self, workflow: &Workflow) -> Result<String> {
        let runtime = Arc::clone(self.runs()?.runtime());
        let mut description = format!("plan of {} nodes", workflow.nodes().len());
        for report in runtime.warm(workflow).await? {
            report.outcome.map_err(|error| error.about(&report.what))?;
            description += &format!(", {}", report.what);
        }
        Ok(description)
    }

    /// Warms `workflows` and those of its own that this host may execute, and describes what is ready.
    ///
    /// # Errors
    /// Those of [`LocalWarmer::warm`]; code `warming.no_workflow` if there is nothing to warm.
    pub async fn warm_with_own(&self, mut workflows: Vec<Workflow>) -> Result<String> {
        for own in self.workflows.all_in_use() {
            let is_listed = workflows.iter().any(|listed| listed.number() == own.number());
            if !is_listed && self.check_place(&own).is_ok() {
                workflows.push(own);
            }
        }
        self.warm_all(&workflows).await
    }

    async fn warm_all(&self, workflows: &[Workflow]) -> Result<String> {
        if workflows.is_empty() {
            let error = Error::missing("warming.no_workflow", "the host has no workflow that it may execute");
            return Err(error.with_hint("register the workflows on that host"));
        }

        let outcomes = join_all(workflows.iter().map(|workflow| self.warm(workflow).boxed())).await;
        let mut descriptions = Vec::new();
        for (workflow, outcome) in workflows.iter().zip(outcomes) {
            descriptions.push(about(&format!("`{}`", workflow.name()), outcome)?);
        }
        Ok(descriptions.join("; "))
    }

    pub(super) async fn serve(&self, request: WarmRequest, mut stream: PeerStream) -> Result<()> {
        let outcome = self.warm_for_peer(request).await;
        send_reply(&mut stream, &Ok(outcome.map_err(|error| Failure::from(&error)))).await
    }

    async fn warm_for_peer(&self, request: WarmRequest) -> Result<String> {
        let mut workflows = Vec::new();
        for document in &request.documents {
            let sent = self.workflows.build(format::document_of(document)?)?;
            self.check_place(&sent)?;
            // A forwarded run uses the plan of the registered version, if that is the same.
            workflows.push(self.workflows.newest_like(&sent).map_or(sent, |version| version.workflow));
        }

        if request.includes_own {
            self.warm_with_own(workflows).await
        } else {
            self.warm_all(&workflows).await
        }
    }
}

/// Asks the other members of a cluster to warm. It holds the cluster weakly.
pub struct MemberWarmer(Weak<ClusterClient>);

impl Placement {
    /// Returns `None` on a host without a cluster.
    #[doc(hidden)]
    pub fn member_warmer(&self) -> Option<MemberWarmer> {
        Some(MemberWarmer(Arc::downgrade(&self.0.agent().ok()?.cluster)))
    }
}

impl MemberWarmer {
    fn cluster(&self) -> Result<Arc<ClusterClient>> {
        self.0.upgrade().ok_or_else(stopped)
    }

    /// Returns whether `id` is a member of the cluster.
    pub fn has_member(&self, id: &str) -> bool {
        let Some(cluster) = self.0.upgrade() else { return false };
        cluster.coordinator.status().members.iter().any(|member| member.host == id)
    }

    /// Warms `workflow` on each member that may get its runs, because the load decides among them. Returns `None` if no
    /// member satisfies its `place`.
    ///
    /// # Errors
    /// One of those members is still cold, or none is available.
    pub async fn warm_workflow(&self, workflow: &Workflow) -> Result<Option<String>> {
        let cluster = self.cluster()?;
        let members = available_members(&cluster, workflow)?;
        if members.is_empty() {
            return Ok(None);
        }

        let documents = vec![format::write(workflow.document(), Dialect::Own)?];
        let request = StreamRequest::Warm(WarmRequest { documents, includes_own: false });
        let outcomes = join_all(members.iter().map(|member| ask(&cluster, member, &request).boxed())).await;
        Ok(Some(outcomes.into_iter().collect::<Result<Vec<_>>>()?.join("; ")))
    }

    /// Has `member` warm its own workflows, and those of `forwarded` whose `place` it satisfies.
    ///
    /// # Errors
    /// One of those workflows is still cold there, or the member does not answer.
    pub async fn warm_member(&self, member: &str, forwarded: &[Workflow]) -> Result<String> {
        let cluster = self.cluster()?;
        let mut documents = Vec::new();
        for workflow in forwarded {
            if eligible_members(&cluster, workflow)?.iter().any(|host| host.profile.id == member) {
                documents.push(format::write(workflow.document(), Dialect::Own)?);
            }
        }

        let request = StreamRequest::Warm(WarmRequest { documents, includes_own: true });
        ask(&cluster, member, &request).boxed().await
    }
}

async fn ask(cluster: &ClusterClient, member: &str, request: &StreamRequest) -> Result<String> {
    match cluster.peers.call::<Result<String, Failure>>(member, request, REPLY_TIMEOUT).await {
        Ok(outcome) => about(&format!("on {member}"), outcome.map_err(Error::from)),
        Err(error) if error.kind() == ErrorKind::Unavailable => Err(error),
        Err(_) => {
            let message = format!("the release on `{member}` cannot warm for other hosts");
            Err(conflict("warming.unsupported", message).with_hint("upgrade that host"))
        }
    }
}

/// Puts `subject` before the description, or before the message of the error.
fn about(subject: &str, outcome: Result<String>) -> Result<String> {
    match outcome {
        Ok(description) => Ok(format!("{subject}: {description}")),
        Err(error) => Err(error.about(subject)),
    }
}

fn stopped() -> Error {
    Error::new(ErrorKind::Unavailable, "warming.stopped", "the host has stopped")
}
