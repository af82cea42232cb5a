//! Starts the workflow that `monitor.workflow` names for each alert that is raised.

use std::sync::Arc;

use futures_util::FutureExt;
use kailash_core::{Map, Result, Text, Value, Workflow, exec::Priority};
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
use tokio::sync::Mutex;

/// The route in the origin of its runs.
const ROUTE: &str = "alert";

/// Not `run_failed`, whose cooldown would then delay the first failure of a real run.
const CANNOT_NOTIFY: FaultKind = FaultKind { name: "notification_failed", tag: "workflow" };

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
    /// The sequence number of the last notification that needs no further run.
    handled: Option<u64>,
    is_failing: bool,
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

    /// Starts the runs of the new notifications, in order. Returns the sequence number of the last one that is handled.
    pub(crate) async fn start_new(&self) -> Option<u64> {
        let mut progress = self.progress.lock().await;
        let notifications: Vec<Notification> = self.monitoring.with(|monitor, _| {
            let waiting = monitor.alert_store().outbox().waiting();
            waiting.filter(|notification| Some(notification.sequence) > progress.handled).cloned().collect()
        });
        for notification in notifications {
            let started = self.start(&notification).boxed().await;
            let was_failing = std::mem::replace(&mut progress.is_failing, started.is_err());
            if let Err(error) = started {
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
            progress.handled = Some(notification.sequence);
        }
        if !progress.is_failing {
            self.monitoring.with(|monitor, now| monitor.retain_faults(now, CANNOT_NOTIFY, |_| false));
        }
        progress.handled
    }

    async fn start(&self, Notification { event, alert, .. }: &Notification) -> Result<()> {
        // Its own failure would start it again, without end.
        let is_own =
            [RUN_FAILED, CANNOT_NOTIFY].iter().any(|kind| kind.subject_of(alert) == Some(self.name.as_str()));
        if *event != Event::Raised || is_own {
            return Ok(());
        }
        let version = self.workflows.newest(&self.name)?;
        // After a restart, the monitor may repeat a notification, and may reuse the id of an alert.
        let key = format!("\nalert\n{}/{}/{}", self.host, alert.alert_id, alert.updated);
        let request = Request {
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
        };
        self.runs.submit_as(request, Submitter::internal(ROUTE)).await?.recorded().await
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
