//! Former names of public items, so that existing programs still compile.
//!
//! The compiler warns about the types and methods, but not yet about `pub use` aliases, which traits, enums and tuple
//! structs need.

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
