//! The protocol between a device and its hub. The device makes every request, so it works behind any router.
//!
//! ```text
//! device                                   hub
//!   ── Enrolment (one-time code) ──────────>     once, as JSON
//!   <─────────────────── Credentials (key) ──
//!   ── Upload (records from a position) ───>     at each sync, until the outbox is empty
//!   <────── UploadReply (the hub's position) ──
//!   ── SyncRequest (pull, own changes) ────>     only if either side has changed pipelines, settings or state
//!   <──────── SyncReply (its changes, pull) ──
//!   ── ReleaseRequest, ChunkRequest ───────>     only if an UploadReply has assigned a new version of a set
//!   ── RequestPoll (the last answer) ──────>     only after an UploadReply has announced an operator's request
//!   <──────────────────────── RequestOffer ──
//! ```
//!
//! # Exactly once
//!
//! The hub stores a batch and the device's new [`LogPosition`] in one transaction, and ignores records whose id it
//! already has. It accepts only a batch that [continues](Upload::continues) what it has. Otherwise the device looks up
//! the hub's position in its log, and repeats from there or from its own cursor, whichever is earlier. If the position is
//! not in its log, because the device was restored from a backup, it sends all that it has.
//! The hub also accepts a batch at a position that it has left in this way, because a copy of the device may still be there.

mod batch;
mod codec;
mod entries;
mod footprint;
mod health;
mod message;
mod record;
mod requests;
mod sets;

pub use batch::{MAX_BATCH_RECORDS, RecordBatch};
pub use codec::{FORMAT, MAX_MESSAGE_BYTES, MEDIA_TYPE, decode, encode};
pub(crate) use entries::{readable_conflicts, readable_entries};
#[cfg(feature = "sql")]
pub(crate) use footprint::footprint;
pub(crate) use footprint::record_footprint;
pub use health::{FailingNode, FlowReport, FlowReports};
pub use message::{
    DeviceCredentials, DeviceReport, Enrolment, LogPosition, RejectedRecord, SharedPipeline, SyncReply,
    SyncRequest, Upload, UploadReply,
};
pub(crate) use record::PREFIX_BYTES;
pub use record::{DeviceRecord, MAX_RECORD_BYTES, RecordContent, RecordKind, ResultError, RunResult};
pub(crate) use requests::MAX_ANSWER_BYTES;
pub use requests::{
    DeviceRequest, FlowAction, MAX_REQUEST_LETTERS, RequestAnswer, RequestOffer, RequestPoll, RequestState,
    Requester,
};
pub(crate) use sets::MAX_CHUNK_BYTES;
pub use sets::{
    ArtifactChunk, ChunkRequest, ReleaseReply, ReleaseRequest, SET_ASIDE_INFIX, SetAssignment,
    SetAssignments, SetPhase, SetReport,
};

/// Answers 200 if the hub is up.
pub const HEALTH_PATH: &str = "/api/v1/health";
/// Takes an [`Enrolment`] and answers with [`DeviceCredentials`], both as JSON.
pub const ENROL_PATH: &str = "/api/v1/edge/enrol";
/// Takes an [`Upload`] and answers with an [`UploadReply`].
pub const UPLOAD_PATH: &str = "/api/v1/edge/upload";
/// Takes a [`SyncRequest`] and answers with a [`SyncReply`].
pub const SYNC_PATH: &str = "/api/v1/edge/sync";
/// Takes a [`ReleaseRequest`] and answers with a [`ReleaseReply`].
pub const RELEASE_PATH: &str = "/api/v1/edge/release";
/// Takes a [`ChunkRequest`] and answers with an [`ArtifactChunk`].
pub const CHUNK_PATH: &str = "/api/v1/edge/chunk";
/// Takes a [`RequestPoll`] and answers with a [`RequestOffer`], or with nil.
pub const REQUESTS_PATH: &str = "/api/v1/edge/requests";

/// The name of the hub's replica.
pub const HUB: &str = "hub";
/// The name of the device's replica. Only two replicas exist, so it needs no enrolment to write.
pub const DEVICE: &str = "device";

/// The prefix of the entries that hold a [`SharedPipeline`].
pub const PIPELINES_PREFIX: &str = "pipelines/";
/// The prefix of the entries that pipelines read as `{{env.KEY}}`.
pub const SETTINGS_PREFIX: &str = "settings/";
/// The prefix of the entries in which programs on the device and operators share any other values.
pub const STATE_PREFIX: &str = "state/";
