//! Hands the monitor's notifications to their receivers, and removes each one when all of them have it.
//!
//! A notification stays in the monitor until then, even across a restart, so delivery is at least once.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join;
use kailash_core::Result;
use kailash_edge::monitor::Monitoring;
use kailash_host_base::{
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};
#[cfg(feature = "serve")]
use kailash_host_devices::device::AlertForwarder;
use kailash_runtime::task;
use tokio_util::sync::CancellationToken;

use crate::{alert_workflow::AlertWorkflow, webhook::Webhook};

/// How often the outbox is polled while it has notifications.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The receivers of notifications.
#[derive(Clone)]
pub(crate) struct AlertDelivery {
    monitoring: Monitoring,
    webhook: Option<Webhook>,
    workflow: Option<AlertWorkflow>,
    /// On a device, stores each notification for the hub.
    #[cfg(feature = "serve")]
    pub(crate) uplink: Option<AlertForwarder>,
}

impl AlertDelivery {
    /// Returns `None` without a receiver.
    pub(crate) fn of(
        monitoring: &Monitoring,
        webhook: Option<Webhook>,
        workflow: Option<AlertWorkflow>,
    ) -> Option<Self> {
        let has_receiver = webhook.is_some() || workflow.is_some();
        has_receiver.then(|| Self {
            monitoring: monitoring.clone(),
            webhook,
            workflow,
            #[cfg(feature = "serve")]
            uplink: None,
        })
    }

    async fn deliver_until(self, stop: CancellationToken) -> Result<()> {
        stop.run_until_cancelled(join(self.start_runs(), self.empty_outbox())).await;
        Ok(())
    }

    /// Has a loop of its own, so that a webhook which is down delays no run.
    async fn start_runs(&self) {
        while let (Some(workflow), Some(_)) = (&self.workflow, &self.webhook) {
            workflow.advance().await;
            self.next_poll().await;
        }
    }

    async fn next_poll(&self) {
        self.monitoring.wait_for_notification().await;
        task::next_tick(POLL_INTERVAL).await;
    }

    async fn empty_outbox(&self) {
        let mut posted = None;
        loop {
            let next = self.monitoring.with(|monitor, _| {
                monitor.alert_store().outbox().waiting().find(|next| Some(next.sequence) > posted).cloned()
            });
            if let (Some(webhook), Some(notification)) = (&self.webhook, &next) {
                webhook.deliver(notification).await;
            }
            posted = next.as_ref().map(|notification| notification.sequence).or(posted);
            let handled = match &self.workflow {
                Some(workflow) => workflow.advance().await.min(posted),
                None => posted,
            };
            #[cfg(feature = "serve")]
            if let Some(uplink) = &self.uplink
                && let Err(error) = uplink.copy_new().await
            {
                tracing::warn!(target: "kailash::host::webhook", %error, "cannot store an alert for the hub");
            }
            if let Some(sequence) = handled {
                self.monitoring.with(|monitor, _| monitor.alert_store_mut().delivered(sequence));
            }
            if next.is_none() {
                self.next_poll().await;
            }
        }
    }
}

#[async_trait]
impl HostService for AlertDelivery {
    async fn start(&self, startup: &mut Startup<'_>) {
        let delivery = self.clone();
        startup
            .tasks
            .start("webhook", FailurePolicy::Restart, move |stop| delivery.clone().deliver_until(stop));
    }
}
