//! Starts the workflow that `monitor.workflow` names for each alert that is raised, and retries a run that fails.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::FutureExt;
use kailash_core::{
    Map, Result, Retry, RunId, RunStatus, Text, Value, Workflow,
    exec::{Priority, RetryDelays},
};
use kailash_edge::monitor::{
    FaultKind, Monitoring,
    alerts::{Alert, Event, Notification},
};
use kailash_host_base::{
    caller_params::{self, InputRights},
    run_usage::RUN_FAILED,
};
use kailash_host_runs::{
    runs::{Request, Runs, SubmitKey, Submitter},
    workflows::Workflows,
};
use tokio::{sync::Mutex, time::Instant};

/// The route in the origin of its runs.
const ROUTE: &str = "alert";

/// Not `run_failed`, whose cooldown would then delay the first failure of a real run.
const CANNOT_NOTIFY: FaultKind = FaultKind { name: "notification_failed", tag: "workflow" };

/// The delays between the attempts of one notification.
const RETRY_DELAYS: RetryDelays = RetryDelays::from_millis(1000, 300_000);

/// Starts one run for each notification of a raised alert.
#[derive(Clone)]
pub(crate) struct AlertWorkflow {
    name: Text,
    host: Text,
    monitoring: Monitoring,
    workflows: Workflows,
    runs: Runs,
    progress: Arc<Mutex<StartProgress>>,
}

#[derive(Default)]
struct StartProgress {
    /// The sequence number of the last notification that has got its first run, or needs none.
    started: Option<u64>,
    /// The notifications whose run may still fail or has failed, by sequence number.
    open: BTreeMap<u64, Delivery>,
    is_failing: bool,
}

/// The attempts to deliver one notification.
struct Delivery {
    run: RunId,
    delays: RetryDelays,
    /// The time before which `run` gets no retry.
    not_before: Instant,
}

impl Delivery {
    fn new(run: RunId, mut delays: RetryDelays) -> Self {
        Self { run, not_before: Instant::now() + delays.next_delay(), delays }
    }
}

impl AlertWorkflow {
    pub(crate) fn new(
        name: &str,
        host: &str,
        monitoring: &Monitoring,
        workflows: &Workflows,
        runs: &Runs,
    ) -> Self {
        Self {
            name: name.into(),
            host: host.into(),
            monitoring: monitoring.clone(),
            workflows: workflows.clone(),
            runs: runs.clone(),
            progress: Arc::default(),
        }
    }

    /// Starts the runs of the new notifications in order, and retries those that have failed. Returns the sequence number
    /// up to which no notification needs a further run.
    pub(crate) async fn advance(&self) -> Option<u64> {
        let mut progress = self.progress.lock().await;
        let waiting: Vec<Notification> =
            self.monitoring.with(|monitor, _| monitor.alert_store().outbox().waiting().cloned().collect());

        let mut open = std::mem::take(&mut progress.open);
        for notification in &waiting {
            if let Some(mut delivery) = open.remove(&notification.sequence)
                && self.follow(&mut delivery, &notification.alert).boxed().await
            {
                progress.open.insert(notification.sequence, delivery);
            }
        }

        let last_started = progress.started;
        for notification in waiting.iter().filter(|notification| Some(notification.sequence) > last_started) {
            let started = self.start(notification).boxed().await;
            let was_failing = std::mem::replace(&mut progress.is_failing, started.is_err());
            if let Err(error) = &started {
                if !was_failing {
                    let workflow = &self.name;
                    tracing::warn!(target: "kailash::host::alerts", %workflow, %error, "cannot start the workflow for alerts; retrying");
                    let message =
                        format!("workflow `{workflow}` cannot be started for alerts: {}", error.code());
                    self.monitoring
                        .with(|monitor, now| monitor.raise_fault(now, CANNOT_NOTIFY, workflow, message));
                }
                break;
            }
            if let Ok(Some(run)) = started {
                progress.open.insert(notification.sequence, Delivery::new(run, RETRY_DELAYS));
            }
            progress.started = Some(notification.sequence);
        }
        if !progress.is_failing {
            self.monitoring.with(|monitor, now| monitor.retain_faults(now, CANNOT_NOTIFY, |_| false));
        }
        match progress.open.first_key_value() {
            Some((sequence, _)) => sequence.checked_sub(1),
            None => progress.started,
        }
    }

    /// Retries the run of `delivery` if it has failed, and a retry can help. Returns whether the delivery is still open.
    async fn follow(&self, delivery: &mut Delivery, alert: &Alert) -> bool {
        // An operator, or this host before its restart, may have retried the run.
        delivery.run = self.runs.last_retry_of(delivery.run);
        match self.runs.summary(delivery.run).map(|summary| summary.status) {
            Ok(RunStatus::Failed) if Instant::now() >= delivery.not_before => {}
            // A suspended run may wait for a person, for longer than the monitor should keep notifications.
            Ok(RunStatus::Completed | RunStatus::Cancelled | RunStatus::Suspended) | Err(_) => return false,
            Ok(_) => return true,
        }

        let retried = self.retry(delivery.run, alert).await;
        let run = *retried.as_ref().unwrap_or(&delivery.run);
        *delivery = Delivery::new(run, delivery.delays.clone());
        !retried.is_err_and(|error| error.retry() == Retry::Never)
    }

    /// Continues `failed` at its failed node. Fails with the error of that run if a retry cannot help.
    async fn retry(&self, failed: RunId, alert: &Alert) -> Result<RunId> {
        let outcome = self.runs.load_outcome(failed).await?;
        if let Some(error) = outcome.error.as_ref().filter(|error| error.retry() == Retry::Never) {
            return Err(error.clone());
        }
        Ok(self.runs.attempt_again(failed, self.request(alert)?, Submitter::internal(ROUTE)).await?)
    }

    /// Returns the run for `notification`, unless it needs none.
    async fn start(&self, Notification { event, alert, .. }: &Notification) -> Result<Option<RunId>> {
        // Its own failure would start it again, without end.
        let is_own =
            [RUN_FAILED, CANNOT_NOTIFY].iter().any(|kind| kind.subject_of(alert) == Some(self.name.as_str()));
        if *event != Event::Raised || is_own {
            return Ok(None);
        }

        let submitted = self.runs.submit_as(self.request(alert)?, Submitter::internal(ROUTE)).await?;
        submitted.recorded().await?;
        Ok(Some(submitted.run))
    }

    fn request(&self, alert: &Alert) -> Result<Request> {
        let version = self.workflows.newest(&self.name)?;
        // After a restart, the monitor may repeat a notification, and may reuse the id of an alert.
        let key = format!("\nalert\n{}/{}/{}", self.host, alert.alert_id, alert.updated);
        Ok(Request {
            params: caller_params::params(
                &version.workflow,
                self.inputs(&version.workflow, alert)?,
                InputRights::Open,
            )?,
            workflow: version.workflow,
            version: version.number,
            priority: Priority::High,
            key: Some(SubmitKey::new(&self.name, &key, &[])),
            listened: false,
            parent: None,
        })
    }

    /// Returns those of the inputs `alert`, `message` and `host` that `workflow` declares.
    fn inputs(&self, workflow: &Workflow, alert: &Alert) -> Result<Map> {
        let offered: [(&str, Value); 3] = [
            ("alert", kailash_nodes::edge::readable(alert)?),
            ("message", alert.message.as_str().into()),
            ("host", self.host.clone().into()),
        ];
        let declared = offered.into_iter().filter(|(name, _)| workflow.input(name).is_some());
        Ok(declared.map(|(name, value)| (Text::from(name), value)).collect())
    }
}
