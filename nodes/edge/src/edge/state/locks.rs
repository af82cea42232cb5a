//! The `lock` and `unlock` operations: cluster leases held by runs.

use std::time::Duration;

use kailash_core::{Result, Text, Value, exec::FencingToken};
use kailash_edge::coordination::{
    Consistency, name_of_state,
    state::{Command, CommandResponse},
};

use super::{
    operations::{StateOperations, unexpected_response},
    outputs::{failure, success},
};
use crate::edge::outputs::OperationOutputs;

/// The delay between attempts to acquire a held lock.
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(50);

impl StateOperations<'_> {
    /// Acquires a lock, waiting up to `timeout` milliseconds.
    pub(super) async fn lock(
        &self,
        state_id: &str,
        name: Text,
        timeout: u64,
        lease_ms: u64,
    ) -> Result<OperationOutputs> {
        let lease = lock_lease(state_id, &name);
        let holder = self.holder();
        let clock = self.cx.clock();
        let deadline = clock.monotonic().after(Duration::from_millis(timeout));
        let request = [("lock_name", Value::from(name)), ("timeout_ms", timeout.into())];
        loop {
            self.cx.check()?;
            let command = Command::Acquire { lease: lease.clone(), holder: holder.clone(), ttl: lease_ms };
            match self.coordinator.propose(command).await {
                Ok(applied) => {
                    let CommandResponse::Held(granted) = applied.answer else {
                        return Err(unexpected_response());
                    };
                    let grant = [("holder", granted.holder.into()), ("token", granted.token.0.into())];
                    return Ok(success(request.into_iter().chain(grant)));
                }
                Err(error) if error.code() == "lease.held" => {
                    if clock.monotonic() >= deadline {
                        let message = Value::from(error.message());
                        return Ok(failure(request.into_iter().chain([("message", message)])));
                    }
                    tokio::time::sleep(LOCK_RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Releases a lock if this run holds it.
    pub(super) async fn unlock(&self, state_id: &str, name: Text) -> Result<OperationOutputs> {
        let lease = lock_lease(state_id, &name);
        let current = self.coordinator.holder(&lease, Consistency::Linearizable).await?.value;
        let token = current.filter(|current| current.holder == self.holder()).map(|current| current.token);
        let released = self.release(lease, token).await?;
        Ok(success([("lock_name", name.into()), ("released", released.into())]))
    }

    async fn release(&self, lease: Text, token: Option<FencingToken>) -> Result<bool> {
        let Some(token) = token else { return Ok(false) };
        let CommandResponse::Released { held } =
            self.coordinator.propose(Command::Release { lease, token }).await?.answer
        else {
            return Err(unexpected_response());
        };
        Ok(held)
    }

    /// Returns the id of the run, which holds the locks that its nodes acquire.
    fn holder(&self) -> Text {
        self.cx.unit().run.to_string().into()
    }
}

fn lock_lease(state_id: &str, name: &str) -> Text {
    format!("lock/{}/{name}", name_of_state(state_id)).into()
}
