//! Turns a request into the plan of a migration: finds the workloads, checks the target and estimates the duration.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_edge::orchestration::{
    ClusterView, Migration, MigrationControl, MigrationPhase, MigrationRequest, ViewChange, Workload,
};
use kailash_host_base::files::random_hex;
use tokio::time::timeout;

use super::{
    client::ClusterClient,
    conflict,
    protocol::StreamRequest,
    target::{assignment_of, check_member, check_target, choose_target, gone},
};

/// How long a host may take to measure its workloads.
const SIZES_TIMEOUT: Duration = Duration::from_secs(30);

/// How long an emergency waits for a standby to take over from a source that is gone.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(6);

/// The maximum number of migrations that are queued or running.
const MAX_ACTIVE: usize = 200;

/// The rate in bytes per second that an estimate assumes between hosts that have not moved anything large yet.
const DEFAULT_RATE: f64 = 100e6;

/// The time that the phases take for each workload, besides the transfer.
const OVERHEAD_S: f64 = 0.05;

/// Plans migrations, and checks with the hosts that a plan still holds.
#[derive(Clone)]
pub(super) struct MigrationPlanner {
    cluster: Arc<ClusterClient>,
}

impl MigrationPlanner {
    pub(super) fn new(cluster: &Arc<ClusterClient>) -> Self {
        Self { cluster: Arc::clone(cluster) }
    }

    /// Checks `request`, and stores its plan with `control`.
    pub(super) async fn plan(
        &self,
        mut request: MigrationRequest,
        control: MigrationControl,
    ) -> Result<Migration> {
        request.validate()?;
        let mut view = self.cluster.fresh_view().await?;
        if view.migrations.values().filter(|migration| migration.value.is_active()).count() >= MAX_ACTIVE {
            return Err(Error::new(
                ErrorKind::Limit,
                "migration.limit",
                format!("{MAX_ACTIVE} migrations are active already"),
            )
            .with_fixed_limit("wait for one to end"));
        }
        for host in [&request.source, &request.target].into_iter().filter(|host| !host.is_empty()) {
            check_member(&view, host)?;
        }
        if request.is_emergency() && !request.source.is_empty() && !view.is_available(&request.source) {
            view = self.follow_failover(&mut request).await?;
        }
        if request.source.is_empty() {
            request.source = self.locate(&view, &request.workloads[0], &request.target).await?;
        }
        request.workloads = single_workloads(&view, &request)?;
        let has_failed_over = request.is_emergency()
            && request.workloads.iter().all(|workload| owner_of(&view, workload) == Some(&request.target));
        let size = if has_failed_over { 0 } else { self.size_on_source(&view, &request).await? };
        if request.target.is_empty() {
            request.target = choose_target(&self.cluster.peers, &view, &request, size).await?;
        }
        request.validate()?;
        if !has_failed_over {
            check_target(&view, &request)?;
            self.check_room(&view, &request, size).await?;
        }
        let id = Text::from(format!("m-{}", random_hex::<6>()?));
        let mut migration = Migration::planned(id.clone(), request, self.cluster.now());
        migration.size_estimate = size;
        migration.estimated_duration_s = estimate_s(&view, &migration.request, size);
        if let Some(limit) =
            migration.request.max_duration_s().filter(|limit| migration.estimated_duration_s > *limit)
        {
            let message = format!(
                "the migration would take about {:.1} s, and `max_duration_s` is {limit}",
                migration.estimated_duration_s
            );
            return Err(conflict("migration.too_slow", message)
                .with_hint("raise the bandwidth limit or the constraint"));
        }
        migration.check_exclusive(&view)?;
        migration.control = control;
        ViewChange::Migration { id, expected: None, value: Some(migration.clone()) }
            .write(&self.cluster.store)
            .await?;
        Ok(migration)
    }

    /// Waits until standbys have taken the nodes of a source that is gone, and moves them from there.
    async fn follow_failover(&self, request: &mut MigrationRequest) -> Result<Arc<ClusterView>> {
        request.workloads = single_workloads(&self.cluster.view(), &MigrationRequest::clone(request))?;
        let new_owner = |view: &ClusterView| {
            let owners: Option<BTreeSet<_>> =
                request.workloads.iter().map(|workload| owner_of(view, workload)).collect();
            owners
                .filter(|owners| !owners.contains(&request.source))?
                .into_iter()
                .min_by_key(|owner| **owner == request.target)
                .cloned()
        };
        let owner = timeout(FAILOVER_TIMEOUT, self.cluster.wait_for_view(new_owner)).await;
        let owner = owner.map_err(|_| {
            gone("source", &request.source)
                .with_hint("no standby has taken over; the state is only on that host")
        })?;
        let view = self.cluster.view();
        if owner != request.target {
            request.workloads.retain(|workload| owner_of(&view, workload) != Some(&request.target));
            request.source = owner;
        }
        Ok(view)
    }

    /// Returns the host that has `workload`, if possible another one than `target`.
    async fn locate(&self, view: &ClusterView, workload: &Workload, target: &Text) -> Result<Text> {
        let mut hosts: BTreeSet<Text> = match workload {
            Workload::Flow(flow) => view.parts_of(flow).map(|(_, part)| part.value.owner.clone()).collect(),
            Workload::Node { .. } => owner_of(view, workload).cloned().into_iter().collect(),
            _ => {
                let available = view.hosts.keys().filter(|host| view.is_available(host));
                let ask = async |host: &Text| {
                    Ok::<_, Error>(
                        self.sizes(host, std::slice::from_ref(workload)).await?[0].map(|_| host.clone()),
                    )
                };
                let (found, errors): (Vec<_>, Vec<_>) =
                    join_all(available.map(ask)).await.into_iter().partition(Result::is_ok);
                let found: BTreeSet<_> = found.into_iter().flatten().flatten().collect();
                match errors.into_iter().find_map(Result::err) {
                    Some(error) if found.is_empty() => return Err(error),
                    _ => found,
                }
            }
        };
        if hosts.len() > 1 {
            hosts.remove(target);
        }
        match (hosts.pop_first(), hosts.first()) {
            (Some(host), None) if host == *target => {
                Err(conflict("migration.source", format!("`{workload}` is on `{host}` already")))
            }
            (Some(host), None) => Ok(host),
            (Some(host), Some(other)) => {
                Err(conflict("migration.source", format!("`{workload}` is on both `{host}` and `{other}`"))
                    .with_hint("name the source"))
            }
            (None, _) => Err(unknown_workload(workload)),
        }
    }

    async fn sizes(&self, host: &str, workloads: &[Workload]) -> Result<Vec<Option<u64>>> {
        let sizes: Vec<_> =
            self.cluster.peers.call(host, &StreamRequest::Sizes(workloads.to_vec()), SIZES_TIMEOUT).await?;
        (sizes.len() == workloads.len())
            .then_some(sizes)
            .ok_or_else(|| Error::internal("a host has measured other workloads"))
    }

    pub(super) async fn size_on_source(&self, view: &ClusterView, request: &MigrationRequest) -> Result<u64> {
        let source = &request.source;
        if !view.is_available(source) {
            return Err(gone("source", source));
        }
        let sizes = self.sizes(source, &request.workloads).await;
        let sizes = sizes.map_err(|error| {
            if error.code() == "place.unreachable" { gone("source", source) } else { error }
        })?;
        let size_of = |(workload, size): (&Workload, Option<u64>)| {
            size.ok_or_else(|| match owner_of(view, workload) {
                Some(owner) => {
                    conflict("migration.source", format!("`{workload}` is on `{owner}`, not on `{source}`"))
                }
                None => unknown_workload(workload).at(format!("host `{source}`")),
            })
        };
        request.workloads.iter().zip(sizes).map(size_of).sum()
    }

    /// Rejects a workload that `host` does not have.
    pub(super) async fn check_is_on(&self, workload: &Workload, host: &Text) -> Result<()> {
        self.check_node_is_on(workload, host)?;
        let exists = match workload {
            Workload::Node { .. } => owner_of(&self.cluster.view(), workload).is_some(),
            _ => self.sizes(host, std::slice::from_ref(workload)).await?[0].is_some(),
        };
        exists.then_some(()).ok_or_else(|| {
            conflict(
                "migration.source",
                format!("`{workload}` is not on `{host}`: it has moved on, ended or been deleted"),
            )
        })
    }

    /// Rejects a node that a failover has taken to another host than `expected`.
    pub(super) fn check_node_is_on(&self, workload: &Workload, expected: &Text) -> Result<()> {
        match owner_of(&self.cluster.view(), workload).filter(|owner| *owner != expected) {
            Some(owner) => {
                Err(conflict("migration.source", format!("`{owner}` has taken over `{workload}`")))
            }
            None => Ok(()),
        }
    }

    /// Checks that the target has the disk space, and no other data under the same names.
    pub(super) async fn check_room(
        &self,
        view: &ClusterView,
        request: &MigrationRequest,
        size: u64,
    ) -> Result<()> {
        let target = &request.target;
        let is_file = |workload: &&Workload| matches!(workload, Workload::DataSet(_) | Workload::Model(_));
        let files: Vec<_> = request.workloads.iter().filter(is_file).cloned().collect();
        let free = self.cluster.peers.call::<Option<u64>>(target, &StreamRequest::FreeDisk, SIZES_TIMEOUT);
        let (sizes, free) = tokio::join!(self.sizes(target, &files), free);
        let sizes = sizes.map_err(|error| {
            if error.code() == "place.unreachable" { gone("target", target) } else { error }
        })?;
        if let Some((workload, _)) = files.iter().zip(sizes).find(|(_, size)| size.is_some()) {
            return Err(conflict("migration.exists", format!("`{target}` has `{workload}` already"))
                .with_hint("remove it there first"));
        }
        let has_copies = request
            .workloads
            .iter()
            .all(|workload| assignment_of(view, workload).is_some_and(|part| part.involves(target)));
        match free.ok().flatten() {
            Some(free) if free < size && !has_copies => {
                let message = format!(
                    "`{target}` has {} MB of free disk space, and the workloads need {} MB",
                    free / 1_000_000,
                    size.div_ceil(1_000_000)
                );
                Err(conflict("migration.no_space", message))
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn owner_of<'v>(view: &'v ClusterView, workload: &Workload) -> Option<&'v Text> {
    assignment_of(view, workload).map(|assignment| &assignment.owner)
}

/// Replaces flows with their parts on the source and nodes with their parts, and removes duplicates.
fn single_workloads(view: &ClusterView, request: &MigrationRequest) -> Result<Vec<Workload>> {
    let mut single = Vec::new();
    for workload in &request.workloads {
        let parts: Vec<_> = match workload {
            Workload::Flow(flow) if view.flows.contains_key(flow) => view
                .parts_of(flow)
                .filter(|(_, part)| part.value.owner == request.source)
                .map(|(id, _)| id.clone())
                .collect(),
            Workload::Flow(_) => return Err(unknown_workload(workload)),
            Workload::Node { flow, node } => {
                vec![view.part_of(flow, node).ok_or_else(|| unknown_workload(workload))?]
            }
            _ => {
                single.push(workload.clone());
                continue;
            }
        };
        if parts.is_empty() {
            return Err(conflict(
                "migration.source",
                format!("no node of `{workload}` is on `{}`", request.source),
            ));
        }
        single.extend(parts.into_iter().map(|part| Workload::Node { flow: part.flow, node: part.part }));
    }
    let mut seen = BTreeSet::new();
    single.retain(|workload| seen.insert(workload.clone()));
    Ok(single)
}

/// Estimates the duration from the bandwidth limit, and from the last large migration between the same hosts.
fn estimate_s(view: &ClusterView, request: &MigrationRequest, size: u64) -> f64 {
    let comparable = view.migrations.values().map(|migration| &migration.value).filter(|earlier| {
        let hosts = [&earlier.request.source, &earlier.request.target];
        let own = [&request.source, &request.target];
        earlier.phase == MigrationPhase::Completed
            && earlier.transferred_bytes > 10_000_000
            && earlier.request.bytes_per_s().is_none()
            && own.iter().all(|host| hosts.contains(host))
    });
    let measured = comparable.max_by_key(|earlier| earlier.created_at).and_then(|earlier| {
        let seconds = earlier.ended_at?.saturating_since(earlier.started_at?).as_secs_f64();
        (seconds > 0.0).then(|| earlier.transferred_bytes as f64 / seconds)
    });
    let rate =
        measured.unwrap_or(DEFAULT_RATE).min(request.bytes_per_s().map_or(f64::MAX, |limit| limit as f64));
    size as f64 / rate + OVERHEAD_S * request.workloads.len() as f64
}

pub(super) fn unknown_workload(workload: &Workload) -> Error {
    let hint = match workload {
        Workload::DataSet(_) => "a data set is a file or folder in `datasets/` of a host's data folder",
        Workload::Model(_) => "a model is a file or folder in `models/` of a host's data folder",
        Workload::Run(_) => "only a run that has not ended can move",
        _ => {
            "only flows that were deployed with `--place` or `place:` can move; `kailash flow list` shows them"
        }
    };
    Error::missing("migration.unknown_workload", format!("there is no workload `{workload}`")).with_hint(hint)
}
