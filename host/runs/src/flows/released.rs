//! Flows that a rollout has released, and that remain only for their state, items and dead letters.

use kailash_core::{Error, Result, Text, Workflow, exec::Timestamp, locks::MutexExt};

use super::{
    Flows, STOP_TIMEOUT,
    store::{Deployment, DesiredState},
    supervisor::SupervisedFlow,
};
use crate::workflows::Version;

impl Flows {
    /// Returns whether a rollout has released the flow `name`.
    #[doc(hidden)]
    pub async fn is_released(&self, name: &Text) -> bool {
        self.load_deployment(name).await.is_ok_and(|deployment| deployment.is_unassigned())
    }

    /// Returns why `workflow` cannot take over what the flow that it continues has stored, if it cannot.
    ///
    /// # Errors
    /// Code `flow.unfit` if it could not run as a new flow either.
    #[doc(hidden)]
    pub async fn state_obstacle(&self, workflow: &Workflow) -> Result<Option<Error>> {
        let registered = Timestamp::from_unix_millis(0);
        let version = Version { number: 0, workflow: workflow.clone(), registered };
        let deployment = Deployment::default();
        self.validate(workflow.name(), &version, &deployment)?;

        let former = self.former_flow(&version).await?;
        Ok(self.plan_switch(former.as_ref(), &version, &deployment).await.err())
    }

    /// Stops the released flow `name`, and gives it the unused name `new_name`. It keeps all that it has stored.
    #[doc(hidden)]
    pub async fn rename_released(&self, name: &str, new_name: Text) -> Result<()> {
        self.change(name, move |this, name| async move {
            let mut deployment = this.load_deployment(&name).await?;
            this.find(&name)?.stop(STOP_TIMEOUT).await;
            deployment.desired = DesiredState::Stopped;

            // A document that no longer builds, as under a stricter policy, must not keep the name occupied.
            let mut version = this.0.workflows.deployed(&name, deployment.version);
            if let Ok(version) = &mut version {
                *version = this.0.workflows.serve_copy(&version.workflow, &new_name).await?;
                deployment.version = version.number;
            }

            let names = (name.clone(), new_name.clone());
            let stored = this.blocking(move |store| {
                store.save_over(&names.0, &names.1, &mut deployment)?;
                // Otherwise a document with the former name would count as an undo, and take the flow back.
                deployment.renaming = None;
                store.save(&names.1, &deployment)?;
                Ok(deployment)
            });
            let deployment = stored.await?;

            this.0.flows.locked().remove(&name);
            if let Err(error) =
                version.and_then(|version| this.supervise(&new_name, &deployment, &version, None))
            {
                let failed = SupervisedFlow::failed(new_name.clone(), deployment, &error);
                this.0.flows.locked().insert(new_name, failed);
            }
            this.0.workflows.release_rollout(&name, "flow").await
        })
        .await
    }
}
