//! Runs that outlive their caller, and that a program finds again by an id of its own.

use kailash_core::{
    Error, ErrorKind, IntoValue, Map, Result, RunId, RunStatus, Text, Value, exec::Priority, locks::MutexExt,
    node::BoxFuture,
};
use kailash_host_base::caller_params::{self, InputRights};
use kailash_runtime::{Results, RunError, RunSignal};

use super::{Request, Runs, SubmitKey};

/// A handle to a submitted run. Dropping it, or the future of [`DurableRun::result`], leaves the run alone.
#[derive(Clone)]
pub struct DurableRun {
    runs: Runs,
    run: RunId,
    /// The workflow and the program's id, by which errors name the run.
    subject: Text,
}

impl DurableRun {
    /// Returns the id that the host gave the run, by which the HTTP API and the command line know it.
    #[must_use]
    pub fn id(&self) -> RunId {
        self.run
    }

    /// Returns the status of the run, as far as this host knows it.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`, if the run has been deleted.
    pub fn status(&self) -> Result<RunStatus> {
        Ok(self.runs.summary(self.run).map_err(|error| self.named(error))?.status)
    }

    /// Sends a signal to the node that waits for `name`, now or later. The signal is on disk when this returns.
    ///
    /// # Errors
    /// As [`Runs::signal`].
    pub async fn signal<M>(&self, name: impl Into<Text>, value: impl IntoValue<M>) -> Result<()> {
        let signal = RunSignal::new(name, value.into_value()?);
        self.send(signal).await
    }

    /// Like [`DurableRun::signal`], under an `id` of the caller's. A repeat with that `id` succeeds and changes nothing,
    /// also after a restart, on another member, or when the run has ended.
    ///
    /// # Errors
    /// As [`Runs::signal`]; code `signal.key` also for an empty `id`.
    pub async fn signal_once<M>(
        &self,
        id: &str,
        name: impl Into<Text>,
        value: impl IntoValue<M>,
    ) -> Result<()> {
        if id.is_empty() {
            return Err(Error::invalid("signal.key", "the id of the signal is empty"));
        }

        let signal = RunSignal::new(name, value.into_value()?).with_key(Some(program_key(id).into()));
        self.send(signal).await
    }

    async fn send(&self, signal: RunSignal) -> Result<()> {
        self.runs.signal(self.run, signal).await.map_err(|error| self.named(error))
    }

    /// Cancels the run, and waits until it has stopped. Its sagas compensate first.
    ///
    /// # Errors
    /// As [`Runs::cancel`]; the error of a compensation that has failed, whose step therefore stays in effect.
    pub async fn cancel(&self) -> Result<()> {
        let outcome = self.runs.cancel(self.run).await.map_err(|error| self.named(error))?;
        match (outcome.status, &outcome.error) {
            (RunStatus::Failed, Some(error)) => Err(self.named(error.clone())),
            (RunStatus::Completed, _) => {
                let message = format!("run {} has completed before its cancellation", self.run);
                Err(self.named(Error::new(ErrorKind::Conflict, "run.ended", message)))
            }
            _ => Ok(()),
        }
    }

    /// Stops the run at once. Its sagas compensate nothing more.
    ///
    /// # Errors
    /// As [`Runs::terminate`].
    pub async fn terminate(&self) -> Result<()> {
        self.runs.terminate(self.run).await.map(drop).map_err(|error| self.named(error))
    }

    /// Waits until the run has ended, on whichever host, and returns its results.
    ///
    /// # Errors
    /// [`RunError::Unfinished`] if it has failed or was cancelled; [`RunError::Suspended`] if this host stops first.
    pub async fn result(&self) -> Result<Results, RunError> {
        match self.runs.wait_for_end(self.run).await {
            Ok((results, _)) => Ok(results),
            Err(RunError::Lost { run, error }) => Err(RunError::Lost { run, error: self.named(error) }),
            Err(error) => Err(error),
        }
    }

    fn named(&self, error: Error) -> Error {
        error.about(&self.subject)
    }
}

impl std::fmt::Debug for DurableRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("DurableRun").field(&self.run).finish()
    }
}

impl Runs {
    /// Implements `Host::submit`.
    #[doc(hidden)]
    pub fn submit_under<'a>(
        &'a self,
        workflow: &'a str,
        id: &'a str,
        inputs: Value,
    ) -> BoxFuture<'a, Result<DurableRun>> {
        Box::pin(async move {
            if self.0.store.storage.is_none() {
                return Err(Error::invalid("journal.none", "this host has no journal for a submitted run")
                    .with_hint("set `journal.enabled`, or use `execute_async`"));
            }
            // An id that a program failed to read would make all of its orders one.
            if id.is_empty() {
                return Err(Error::invalid("submit.key", "the id of the run is empty"));
            }

            let version = self.0.replayer.workflows.newest(workflow)?;
            let key = key_of(workflow, id, &payload_of(&inputs)?);
            let params = caller_params::params(&version.workflow, fields_of(inputs)?, InputRights::All);
            let request = Request {
                params: params.map_err(RunError::Refused)?,
                workflow: version.workflow,
                version: version.number,
                priority: Priority::default(),
                key: Some(key),
                listened: false,
                parent: None,
            };

            let subject = subject_of(workflow, id);
            let submitted = self
                .submit(request)
                .await
                .map_err(|error| Error::from(RunError::from(error)).about(&subject))?;
            submitted.recorded().await.map_err(|error| error.about(&subject))?;
            Ok(DurableRun { runs: self.clone(), run: submitted.run, subject })
        })
    }

    /// Implements `Host::run`.
    #[doc(hidden)]
    pub fn find_under<'a>(&'a self, workflow: &'a str, id: &'a str) -> BoxFuture<'a, Result<DurableRun>> {
        Box::pin(async move {
            let store = &self.0.store;
            let scope = key_of(workflow, id, &[]).scope;
            if let Some(cluster) = store.cluster_storage() {
                cluster.discover_by_key(store, scope).await?;
            }

            let Some(run) = store.state.locked().table.run_in_scope(scope) else {
                let message = format!("workflow `{workflow}` has no run with the id `{id:.200}`");
                return Err(Error::missing("run.unknown", message));
            };
            Ok(DurableRun { runs: self.clone(), run, subject: subject_of(workflow, id) })
        })
    }
}

fn subject_of(workflow: &str, id: &str) -> Text {
    format!("{workflow} `{id:.200}`").into()
}

fn key_of(workflow: &str, id: &str, payload: &[u8]) -> SubmitKey {
    SubmitKey::new(workflow, &program_key(id), payload)
}

/// No header of a request can begin with a line break, so no client of the HTTP API can take the id of a program.
fn program_key(id: &str) -> String {
    format!("\nid\n{id}")
}

/// Returns the same bytes for equal inputs, although a `HashMap` lists its entries in another order each time.
fn payload_of(inputs: &Value) -> Result<Vec<u8>> {
    let mut json =
        serde_json::to_value(inputs).map_err(|error| Error::invalid("submit.inputs", error.to_string()))?;
    json.sort_all_objects();
    Ok(json.to_string().into_bytes())
}

fn fields_of(inputs: Value) -> Result<Map> {
    if inputs.is_null() {
        return Ok(Map::new());
    }
    inputs.into_map().map_err(|other| {
        let kind = other.kind();
        Error::invalid(
            "submit.inputs",
            format!("the inputs must have named fields, but are of the kind {kind}"),
        )
        .with_hint("pass a struct, a map, or `()` for no inputs")
    })
}
