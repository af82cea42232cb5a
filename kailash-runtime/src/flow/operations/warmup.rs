//! Prepares the nodes of a flow before it starts.

use std::sync::Arc;

use kailash_core::{Workflow, exec::SystemClock, validate::Issues, workflow::Params};
use tokio::runtime::Handle;

use super::runtime::FlowRuntime;
use crate::{
    plan::{FlowPlan, WarmupReport},
    run::{WarmupScope, run_warmups},
};

impl FlowRuntime {
    /// Runs the long warmups of `workflow`, which compile its modules. It opens no connections, because another version
    /// of the flow may still use them.
    ///
    /// # Errors
    /// As [`FlowRuntime::check`].
    ///
    /// # Panics
    /// Outside of a tokio executor.
    pub async fn precompile(
        &self,
        workflow: &Workflow,
        params: &Params,
    ) -> Result<Vec<WarmupReport>, Issues> {
        let members = FlowPlan::new(workflow, self.environment(), params, |_| true)?.members;
        let mut warmups: Vec<_> = members.iter().filter_map(|member| member.warmup.clone()).collect();
        warmups.retain(|warmup| warmup.is_long());
        let scope = WarmupScope { clock: Arc::new(SystemClock::default()), tokio: Handle::current() };
        Ok(run_warmups(&warmups, scope).await)
    }
}
