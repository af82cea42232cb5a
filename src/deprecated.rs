//! Former names of public items, so that existing programs still compile.
//!
//! Each module here is re-exported by the module that had its names. The compiler warns about the types and methods,
//! but not yet about `pub use` aliases, which traits, enums and tuple structs need.

#[doc(hidden)]
pub(crate) mod root {
    #[deprecated(since = "0.2.0", note = "renamed to `RunEnd`")]
    pub type End = crate::RunEnd;
    #[deprecated(since = "0.2.0", note = "renamed to `IntoItems`")]
    pub use crate::IntoItems as Given;
    #[deprecated(since = "0.2.0", note = "renamed to `SalvageOutcome`")]
    pub use crate::SalvageOutcome as Fate;
    #[deprecated(since = "0.2.0", note = "renamed to `HistoryEntry`")]
    pub type Happened = crate::HistoryEntry;
    #[deprecated(since = "0.2.0", note = "renamed to `OutputRetention`")]
    pub use crate::OutputRetention as Keep;
    #[deprecated(since = "0.2.0", note = "renamed to `NodeStats`")]
    pub type NodeFigures = crate::NodeStats;
    #[deprecated(since = "0.2.0", note = "renamed to `JournaledRun`")]
    pub type Past = crate::JournaledRun;
    #[deprecated(since = "0.2.0", note = "renamed to `PeerConnector`")]
    pub use crate::PeerConnector as Peers;
    #[cfg(feature = "redis")]
    #[deprecated(since = "0.2.0", note = "renamed to `WorkerInfo`")]
    pub type Presence = crate::WorkerInfo;
    #[deprecated(since = "0.2.0", note = "renamed to `WarmupReport`")]
    pub type Readiness = crate::WarmupReport;
    #[deprecated(since = "0.2.0", note = "renamed to `StartOptions`")]
    pub type Start = crate::StartOptions;
    #[deprecated(since = "0.2.0", note = "renamed to `IntoSinkResult`")]
    pub use crate::IntoSinkResult as Taken;
    #[deprecated(since = "0.2.0", note = "renamed to `ResumeCondition`")]
    pub type Wait = crate::ResumeCondition;
    #[deprecated(since = "0.2.0", note = "renamed to `LinkTransport`")]
    pub use crate::LinkTransport as Wire;
    #[deprecated(since = "0.2.0", note = "renamed to `runtime_by_name`")]
    pub use crate::runtime_by_name as by_name;
}

#[cfg(feature = "serve")]
#[doc(hidden)]
pub(crate) mod host_config {
    #[deprecated(since = "0.2.0", note = "renamed to `JournalStorage`")]
    pub use crate::host::config::JournalStorage as JournalPlace;
}

#[cfg(feature = "serve")]
#[doc(hidden)]
pub(crate) mod host_flows {
    #[deprecated(since = "0.2.0", note = "renamed to `RemoteNodes`")]
    pub type Elsewhere = crate::host::flows::RemoteNodes;
    #[deprecated(since = "0.2.0", note = "renamed to `FlowLogEntry`")]
    pub type Noted = crate::host::flows::FlowLogEntry;
    #[deprecated(since = "0.2.0", note = "renamed to `NodePlacement`")]
    pub type Places = crate::host::flows::NodePlacement;
    #[deprecated(since = "0.2.0", note = "renamed to `FlowStatus`")]
    pub use crate::host::flows::FlowStatus as Standing;
}

#[cfg(feature = "serve")]
#[doc(hidden)]
pub(crate) mod host_runs {
    #[deprecated(since = "0.2.0", note = "renamed to `RunOutcome`")]
    pub type Ended = crate::host::runs::RunOutcome;
    #[deprecated(since = "0.2.0", note = "renamed to `ExecutedRun`")]
    pub type Executed = crate::host::runs::ExecutedRun;
    #[deprecated(since = "0.2.0", note = "renamed to `RunSummary`")]
    pub type Head = crate::host::runs::RunSummary;
    #[deprecated(since = "0.2.0", note = "renamed to `SubmitError`")]
    pub use crate::host::runs::SubmitError as Refused;
    #[deprecated(since = "0.2.0", note = "renamed to `SubmittedRun`")]
    pub type Submitted = crate::host::runs::SubmittedRun;
}

#[cfg(feature = "serve")]
#[doc(hidden)]
impl crate::host::Host {
    #[deprecated(since = "0.2.0", note = "renamed to `shutdown`")]
    pub async fn rest(&self) {
        self.shutdown().await;
    }
}

#[cfg(feature = "serve")]
#[doc(hidden)]
impl crate::host::Tls {
    #[deprecated(since = "0.2.0", note = "renamed to `reload`")]
    pub fn read_again(&self) -> kailash_core::Result<bool> {
        self.reload()
    }
}

#[cfg(feature = "serve")]
#[doc(hidden)]
impl crate::host::flows::Flows {
    #[deprecated(since = "0.2.0", note = "renamed to `get`")]
    pub fn one(&self, name: &str) -> kailash_core::Result<crate::host::flows::FlowState> {
        self.get(name)
    }
}

#[cfg(feature = "serve")]
#[doc(hidden)]
impl crate::host::keys::Keys {
    #[deprecated(since = "0.2.0", note = "renamed to `check_cached`")]
    pub fn remembered(&self, token: &str) -> kailash_core::Result<Option<crate::host::keys::Key>> {
        self.check_cached(token)
    }
}

#[cfg(feature = "serve")]
#[doc(hidden)]
impl crate::host::runs::Runs {
    #[deprecated(since = "0.2.0", note = "renamed to `delete`")]
    pub async fn forget(&self, run: kailash_core::RunId) -> kailash_core::Result<()> {
        self.delete(run).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `discover`")]
    pub async fn learn(&self, run: kailash_core::RunId) -> kailash_core::Result<()> {
        self.discover(run).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `load_outcome`")]
    pub async fn recall(
        &self,
        run: kailash_core::RunId,
    ) -> kailash_core::Result<std::sync::Arc<crate::host::runs::RunOutcome>> {
        self.load_outcome(run).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `summary`")]
    pub fn head(&self, run: kailash_core::RunId) -> kailash_core::Result<crate::host::runs::RunSummary> {
        self.summary(run)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `is_blocked_on_journal`")]
    pub fn wait_for_journal(&self) -> bool {
        self.is_blocked_on_journal()
    }
}

#[cfg(feature = "serve")]
#[doc(hidden)]
impl crate::host::trace::Spans {
    #[deprecated(since = "0.2.0", note = "renamed to `peer_span`")]
    pub fn answering(
        &self,
        from: &kailash_core::Text,
        operation: &'static str,
        parent: kailash_core::TraceParent,
    ) -> Option<Box<dyn kailash_core::ResponseSpan>> {
        self.peer_span(from, operation, parent)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `set_parent`")]
    pub fn asked_for(&self, run: kailash_core::RunId, parent: kailash_core::TraceParent) {
        self.set_parent(run, parent);
    }

    #[deprecated(since = "0.2.0", note = "renamed to `clear_parent`")]
    pub fn refused(&self, run: kailash_core::RunId) {
        self.clear_parent(run);
    }
}
