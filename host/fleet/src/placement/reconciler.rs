//! Builds the host's view of the cluster from the desired state, and starts a worker for each part that concerns it.

use std::{collections::BTreeSet, convert::Infallible, path::PathBuf, sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Error, Result, RunId, Value, folders::readable_paths};
use kailash_edge::{
    desired::{DesiredState, Reconciler, reconcile},
    orchestration::ClusterView,
};
use kailash_runtime::task;
use tokio::task::JoinSet;

use super::{
    members::MemberWatcher,
    part::{FlowBuilder, LocalParts, copy_folder, remove_copy, run_part},
};

/// The interval at which the view is rebuilt while flows run. A change of the membership causes no event.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

struct PartReconciler {
    parts: Arc<LocalParts>,
    members: Arc<MemberWatcher>,
    /// The state of the last round, or `None` before the first.
    previous: Option<DesiredState>,
    workers: JoinSet<()>,
}

impl Reconciler for PartReconciler {
    async fn reconcile(&mut self, state: &DesiredState) -> Result<Option<Duration>> {
        while let Some(ended) = self.workers.try_join_next() {
            ended.map_err(|error| Error::internal(format!("the worker of a part failed: {error}")))?;
        }
        let cluster = &self.parts.cluster;
        let mut view = ClusterView::clone(&cluster.view());
        self.members.update_hosts(&mut view).await?;
        let previous = self.previous.replace(state.clone());
        view.update(state, previous.as_ref().unwrap_or(&DesiredState::new()));
        let view = Arc::new(view);
        let involved = view
            .parts
            .iter()
            .filter(|(id, part)| part.value.involves(&cluster.host) && view.flow_of(id).is_some());
        let involved: Vec<_> = involved.map(|(id, _)| id).collect();
        if previous.is_none() && !view.has_unreadable_flows {
            let folder = &self.parts.folder;
            remove_copies_except(folder.clone(), involved.iter().map(|id| copy_folder(folder, id)).collect())
                .await;
        }
        let known = cluster.view();
        if (previous.is_none() || deployments(&known) != deployments(&view)) && !view.has_unreadable_flows {
            tidy_letters(&self.parts, &view).await;
        }
        for (name, flow) in &view.flows {
            if previous.is_none()
                || known.flows.get(name).is_none_or(|known| known.value.version != flow.value.version)
            {
                let builder = Arc::clone(&self.parts.builder);
                self.workers.spawn(copy_artifacts(builder, flow.value.document.clone()).boxed());
            }
        }
        cluster.views.send_if_modified(|current| *std::mem::replace(current, Arc::clone(&view)) != *view);
        for id in involved {
            if self.parts.get(id).is_none() {
                self.workers.spawn(run_part(&self.parts, id.clone()).boxed());
            }
        }
        cluster.rounds.send_modify(|rounds| *rounds += 1);
        Ok(view.needs_leases().then_some(REFRESH_INTERVAL))
    }
}

pub(super) async fn follow_desired_state(
    parts: Arc<LocalParts>,
    members: Arc<MemberWatcher>,
) -> Result<Infallible> {
    let cluster = Arc::clone(&parts.cluster);
    let mut reconciler = PartReconciler { parts, members, previous: None, workers: JoinSet::new() };
    reconcile(&cluster.store, &mut reconciler, &cluster.wakeup).await
}

/// Returns the id of each placed flow, and that of its heir.
fn deployments(view: &ClusterView) -> Vec<(RunId, Option<RunId>)> {
    let heir_of = |name| view.successions.get(name).map(|succession| succession.heir.value.id);
    view.flows.iter().map(|(name, flow)| (flow.value.id, heir_of(name))).collect()
}

/// Gives each flow the dead letters that it has inherited, and deletes those of removed flows and withdrawn heirs.
async fn tidy_letters(parts: &LocalParts, view: &Arc<ClusterView>) {
    for (name, _) in view.flows.iter().filter(|(_, flow)| flow.value.is_heir()) {
        let builder = Arc::clone(&parts.builder);
        let host = parts.cluster.host.clone();
        let view = Arc::clone(view);
        let flow = name.clone();
        if let Err(error) = task::blocking(move || builder.collect_letters(&view, &flow, &host)).await {
            tracing::warn!(
                target: "kailash::host::placement::reconciler",
                flow = %name,
                %error,
                "cannot move the dead letters of a changed flow; the next start of the host tries again"
            );
        }
    }
    remove_copies_except(parts.builder.letters.clone(), parts.builder.letter_folders(view)).await;
}

async fn copy_artifacts(builder: Arc<FlowBuilder>, document: Value) {
    if let Err(error) = builder.copy_artifacts(&document).await {
        tracing::warn!(
            target: "kailash::host::placement::reconciler",
            %error,
            "cannot copy the code of a placed flow; a node that moves here will try again"
        );
    }
}

/// Deletes the copies that were given up while this host was down, or the dead letters of removed flows.
async fn remove_copies_except(folder: PathBuf, needed: BTreeSet<PathBuf>) {
    let removed = task::blocking(move || {
        let copies = readable_paths(&folder);
        copies.filter(|copy| copy.is_dir() && !needed.contains(copy)).try_for_each(|copy| remove_copy(&copy))
    });
    if let Err(error) = removed.await {
        tracing::warn!(
            target: "kailash::host::placement::reconciler",
            %error,
            "cannot delete the files of a part that has moved or was removed"
        );
    }
}
