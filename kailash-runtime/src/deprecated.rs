//! Former names of public items, so that existing programs still compile.
//!
//! Each module here is re-exported by the module that had its names. The compiler warns about the types and methods,
//! but not yet about `pub use` aliases, which traits, enums and tuple structs need.

#[doc(hidden)]
pub(crate) mod root {
    #[cfg(feature = "redis")]
    #[deprecated(since = "0.2.0", note = "renamed to `AttachedRun`")]
    pub type Attached = crate::AttachedRun;
    #[deprecated(since = "0.2.0", note = "renamed to `RunEnd`")]
    pub type End = crate::RunEnd;
    #[cfg(feature = "redis")]
    #[deprecated(since = "0.2.0", note = "renamed to `FinishedRun`")]
    pub type Ended = crate::FinishedRun;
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
    #[deprecated(since = "0.2.0", note = "renamed to `LastRecord`")]
    pub type Tail = crate::LastRecord;
    #[deprecated(since = "0.2.0", note = "renamed to `IntoSinkResult`")]
    pub use crate::IntoSinkResult as Taken;
    #[deprecated(since = "0.2.0", note = "renamed to `ResumeCondition`")]
    pub type Wait = crate::ResumeCondition;
    #[deprecated(since = "0.2.0", note = "renamed to `LinkTransport`")]
    pub use crate::LinkTransport as Wire;
    #[cfg(feature = "redis")]
    #[deprecated(since = "0.2.0", note = "renamed to `WorkerStats`")]
    pub type WorkerFigures = crate::WorkerStats;
    #[deprecated(since = "0.2.0", note = "renamed to `runtime_by_name`")]
    pub use crate::runtime_by_name as by_name;
}

#[cfg(feature = "redis")]
#[doc(hidden)]
impl crate::Fleet {
    #[deprecated(since = "0.2.0", note = "renamed to `reset_connection`")]
    pub async fn part(&self) {
        self.reset_connection().await;
    }
}

#[doc(hidden)]
impl crate::FlowControl {
    #[deprecated(since = "0.2.0", note = "renamed to `stats`")]
    pub fn figures(&self) -> Vec<crate::NodeStats> {
        self.stats()
    }
}

#[doc(hidden)]
impl crate::FlowFolder {
    #[deprecated(since = "0.2.0", note = "renamed to `remove`")]
    pub fn forget(self) -> kailash_core::Result<()> {
        self.remove()
    }
}

#[doc(hidden)]
impl crate::FlowRuntime {
    #[deprecated(since = "0.2.0", note = "renamed to `retain_ledgers`")]
    pub fn keeping(self) -> Self {
        self.retain_ledgers()
    }

    #[deprecated(since = "0.2.0", note = "renamed to `already_ended`")]
    pub fn over(self) -> Self {
        self.already_ended()
    }

    #[deprecated(since = "0.2.0", note = "renamed to `standalone`")]
    pub fn alone(self) -> Self {
        self.standalone()
    }

    #[deprecated(since = "0.2.0", note = "renamed to `cycle_groups`")]
    pub fn companions(workflow: &kailash_core::Workflow) -> Vec<usize> {
        Self::cycle_groups(workflow)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `reload`")]
    pub async fn renew(
        &self,
        flow: &crate::FlowControl,
        workflow: &kailash_core::Workflow,
        params: &kailash_core::workflow::Params,
    ) -> kailash_core::Result<bool, kailash_core::validate::Issues> {
        self.reload(flow, workflow, params).await
    }
}

#[cfg(feature = "isolated")]
#[doc(hidden)]
impl crate::IsolatedControl {
    #[deprecated(since = "0.2.0", note = "renamed to `stats`")]
    pub fn figures(&self) -> Vec<crate::NodeStats> {
        self.stats()
    }
}

#[doc(hidden)]
impl crate::Journal {
    #[deprecated(since = "0.2.0", note = "renamed to `is_blocked`")]
    pub fn is_waited_for(&self) -> bool {
        self.is_blocked()
    }

    #[deprecated(since = "0.2.0", note = "renamed to `load`")]
    pub async fn past(&self, run: kailash_core::RunId) -> kailash_core::Result<crate::JournaledRun> {
        self.load(run).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `buffer_signal`")]
    pub async fn keep_signal(
        &self,
        run: kailash_core::RunId,
        name: &kailash_core::Text,
        value: &kailash_core::Value,
    ) -> kailash_core::Result<bool> {
        self.buffer_signal(run, name, value).await
    }
}

#[doc(hidden)]
impl crate::JournaledRun {
    #[deprecated(since = "0.2.0", note = "renamed to `finished_units`")]
    pub fn answered(&self) -> usize {
        self.finished_units()
    }
}

#[doc(hidden)]
impl crate::RunControl {
    #[deprecated(since = "0.2.0", note = "renamed to `suspend`")]
    pub fn wind_down(&self) -> Result<(), kailash_core::Error> {
        self.suspend()
    }
}

#[doc(hidden)]
impl crate::StartOptions {
    #[deprecated(since = "0.2.0", note = "renamed to `with_events`")]
    pub fn listened() -> Self {
        Self::with_events()
    }
}

#[cfg(feature = "redis")]
#[doc(hidden)]
impl crate::Worker {
    #[deprecated(since = "0.2.0", note = "renamed to `stats`")]
    pub fn figures(&self) -> crate::WorkerStats {
        self.stats()
    }
}
