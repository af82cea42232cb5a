//! The requests and responses of a [`Hub`](super::Hub), in the form that its HTTP API uses.

mod devices;
mod health;
mod history;
mod pipelines;
mod schemas;

pub use devices::{
    CodeRequest, DevicePage, DeviceQuery, DeviceStatus, DeviceSummary, DeviceUpdate, EnrolmentCode,
    HubBackup, HubSummary, NewDevice,
};
pub use health::{DeviceHealth, DeviceProblem, HealthStatus, ProblemKind};
pub use history::{
    EventPage, EventQuery, FlowmasonResult, ResultPage, ResultQuery, StoredEvent, StoredResult,
};
pub use pipelines::{
    DraftError, PipelineAssignment, PipelineDetails, PipelineDraft, PipelineSummary, PipelineTest,
    PipelineVersion, TestReport, TestRequest,
};
pub use schemas::{EventKindSchema, ResultStatusSchema, VersionNumberSchema};
