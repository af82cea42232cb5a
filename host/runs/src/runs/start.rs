//! Starts runs, after checking limits and idempotency keys.

use std::{borrow::Cow, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Map, Result, RunId, RunStatus, Value, exec::Timestamp, locks::MutexExt,
};
use kailash_host_base::{
    audit::{AuditEntry, AuditLog, Series},
    trace::Spans,
};
use kailash_runtime::{Events, StartOptions};

use super::{
    ActiveRun, DrainGate, PlaceCheck, Request, RunAdmission, RunExecutor, RunStore, RunSummary, RunsState,
    SubmitError, SubmitKey, Submitter, completion::RunFuture, detached::run_detached, label, stopping,
};

/// The run that answers a request.
pub(super) struct RunStart {
    pub(super) run: RunId,
    pub(super) events: Option<Events>,
    pub(super) active: Option<ActiveRun>,
    /// `None` if an earlier request with the same key started the run.
    pub(super) future: Option<RunFuture>,
}

impl RunStart {
    fn repeated(run: RunId, state: &RunsState) -> Self {
        Self { run, events: None, active: state.active.get(&run).cloned(), future: None }
    }
}

/// Turns requests into active runs.
pub(super) struct RunStarter {
    pub(super) store: Arc<RunStore>,
    pub(super) gate: Arc<DrainGate>,
    pub(super) admission: Arc<RunAdmission>,
    pub(super) executor: Arc<RunExecutor>,
    pub(super) place: Arc<PlaceCheck>,
    pub(super) spans: Spans,
    pub(super) audit: AuditLog,
    pub(super) max_suspended: usize,
}

impl RunStarter {
    /// Starts a run. `options` has what neither `request` nor `submitter` says.
    pub(super) async fn start(
        self: &Arc<Self>,
        request: Request,
        submitter: Submitter,
        options: StartOptions,
    ) -> Result<RunStart, SubmitError> {
        self.place.check_executor(&request.workflow)?;
        self.place.check_journal_zones(&request.workflow)?;
        let run = options.id.unwrap_or_else(RunId::generate);
        if self.store.storage.is_some() {
            self.store.cluster().check_writable().await?;
            self.place.require_journal_zones(&request.workflow).await?;
            self.store.clock.wait_for_sync().await;
        }
        let Some(key) = request.key.filter(|_| self.store.is_in_cluster()) else {
            return self.start_with_id(run, request, &submitter, options);
        };
        let starter = Arc::clone(self);
        // Boxed, because few requests take this branch.
        run_detached(async move {
            let result = match starter.store.cluster().reserve_key(&starter.store, run, key).await {
                Ok(None) => starter.start_with_id(run, request, &submitter, options),
                Ok(Some(first)) => Ok(RunStart::repeated(first, &starter.store.state.locked())),
                Err(error) => Err(error.into()),
            };
            let has_started = result.as_ref().is_ok_and(|start| start.run == run);
            starter.store.cluster().end_reservation(&starter.store, run, has_started);
            result
        })
        .await
    }

    fn start_with_id(
        &self,
        run: RunId,
        request: Request,
        submitter: &Submitter,
        mut options: StartOptions,
    ) -> Result<RunStart, SubmitError> {
        let storage = self.store.storage.as_ref();
        let recorder = storage.and_then(|storage| storage.recorder_for(request.workflow.document()));
        let room = recorder.map_or(Ok(()), |recorder| recorder.check_room());
        let is_audited = recorder.is_none() || storage.is_some_and(|storage| !storage.spares_flash);
        let began = self.store.now();
        let summary = RunSummary {
            workflow: request.workflow.name().clone(),
            version: request.version,
            priority: request.priority,
            status: RunStatus::Pending,
            began,
            ended: None,
            until: None,
            key: request.key,
        };
        let token = {
            // Register the key before the run starts, so that only one of two concurrent requests starts it.
            let mut state = self.store.state.locked();
            let token = self.gate.enter(&state).ok_or_else(stopping)?;
            if let Some(key) = request.key
                && let Some(first) = state.table.run_for_key(key)?
            {
                return Ok(RunStart::repeated(first, &state));
            }
            if state.table.get(run).is_some() {
                return Err(Error::new(
                    ErrorKind::Conflict,
                    "run.exists",
                    format!("run {run} exists already"),
                )
                .into());
            }
            // A repeated request needs no room.
            room?;
            state.table.check_suspended(&summary, self.max_suspended)?;
            state.count_for_key(run, submitter)?;
            state.table.insert(run, summary);
            state.table.facts_mut(run).into_iter().for_each(|facts| *facts = submitter.facts());
            token
        };
        if let Some(parent) = request.parent {
            self.spans.set_parent(run, parent);
        }
        if self.store.storage.is_some() {
            add_journal_labels(&mut options.labels, &request, submitter);
        }
        let Request { workflow, version, params, priority, listened, .. } = request;
        let admission = match options.waits_in_memory {
            true => Ok(self.admission.admit_without_limit(run, options.admission.take())),
            false => self.admission.admit(run),
        };
        let result = admission.map_err(SubmitError::from).and_then(|admission| {
            let start = StartOptions {
                id: Some(run),
                priority,
                listened,
                admission: Some(admission),
                logical_time: submitter.occasion.logical_time().or(options.logical_time),
                carried: submitter.occasion.carried().or(options.carried),
                ..options
            };
            Ok(self.executor.runtime.prepare(&workflow, params, start)?)
        });
        match result {
            Ok(mut prepared) => {
                if is_audited {
                    self.audit_start(run, workflow.name(), began, submitter);
                }
                let events = prepared.events();
                let (active, future) = self.executor.track(prepared, (&workflow, version), false, token);
                Ok(RunStart { run, events, active: Some(active), future: Some(future) })
            }
            Err(error) => {
                self.store.state.locked().table.remove(run);
                self.store.changed.notify_waiters();
                self.spans.clear_parent(run);
                Err(error)
            }
        }
    }

    fn audit_start(&self, run: RunId, workflow: &str, at: Timestamp, submitter: &Submitter) {
        let mut entry = AuditEntry::at(at, Cow::Borrowed(&submitter.route), workflow.into());
        entry.key = submitter.key.as_ref().map(|key| key.id.as_str().into());
        entry.address = submitter.address;
        entry.run = Some(run);
        self.audit.record(Series::Activity, &entry);
    }
}

fn add_journal_labels(labels: &mut Map, request: &Request, submitter: &Submitter) {
    submitter.add_labels(labels);
    labels.insert(label::VERSION, i64::from(request.version));
    if let Some(SubmitKey { scope, payload }) = request.key {
        labels.insert(label::SCOPE, Value::from(format!("{scope:032x}")));
        labels.insert(label::PAYLOAD, Value::from(format!("{payload:032x}")));
    }
}
