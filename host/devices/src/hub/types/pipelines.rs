//! Pipelines, their versions, their test runs and their assignments.

use std::{collections::BTreeMap, fmt};

use kailash_core::{Error, Map, RunId, RunStatus, Text, Value, exec::Timestamp, validate::Issues};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schemas::VersionNumberSchema;
use crate::uplink::ResultError;

/// A new version of a pipeline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[schemars(title = "HubPipelineDraft")]
pub struct PipelineDraft {
    /// A pipeline of either dialect, or a workflow document.
    #[schemars(with = "Map")]
    pub document: Value,
    /// The pipelines that it extends, calls or composes.
    #[serde(default)]
    #[schemars(with = "BTreeMap<Text, Map>")]
    pub includes: BTreeMap<Text, Value>,
    /// The version that was edited, which must still be the latest; 0 for a new pipeline. If absent, nothing is checked.
    #[serde(default)]
    pub base_version: Option<u32>,
}

impl PipelineDraft {
    /// Creates a draft without includes and without a base version.
    #[must_use]
    pub fn new(document: Value) -> Self {
        Self { document, ..Self::default() }
    }
}

/// The reason why a draft was not stored.
#[derive(Debug)]
pub enum DraftError {
    /// The document is invalid.
    Document(Issues),
    /// The hub rejects the request, or cannot store it.
    Hub(Error),
}

impl From<Error> for DraftError {
    fn from(error: Error) -> Self {
        Self::Hub(error)
    }
}

impl fmt::Display for DraftError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Document(issues) => issues.fmt(f),
            Self::Hub(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for DraftError {}

/// The devices that get a pipeline. At most one field may be set; the default assigns it to no device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
#[schemars(title = "HubAssignment")]
pub struct PipelineAssignment {
    /// All devices, including later ones.
    pub all: bool,
    /// The devices with these names.
    pub devices: Vec<Text>,
    /// The devices that have all of these labels.
    pub labels: BTreeMap<Text, Text>,
}

/// The state of a pipeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "HubPipeline")]
pub struct PipelineSummary {
    /// The name.
    pub name: Text,
    /// The newest version.
    #[schemars(with = "VersionNumberSchema")]
    pub latest: u32,
    /// The version that devices get.
    pub published: Option<u32>,
    /// The version that a rollback would publish.
    pub previous: Option<u32>,
    /// The devices that get it.
    pub assignment: PipelineAssignment,
    /// The time of its last change.
    pub updated_at: Timestamp,
}

/// A pipeline with its versions, and the content of one of them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "HubPipelineDetails")]
pub struct PipelineDetails {
    /// The state.
    #[serde(flatten)]
    pub summary: PipelineSummary,
    /// The stored versions, newest first.
    pub versions: Vec<PipelineVersion>,
    /// The version of `document` and `includes`.
    #[schemars(with = "VersionNumberSchema")]
    pub version: u32,
    /// The document.
    #[schemars(with = "Map")]
    pub document: Value,
    /// The pipelines that it extends, calls or composes.
    #[schemars(with = "BTreeMap<Text, Map>")]
    pub includes: BTreeMap<Text, Value>,
}

/// One version of a pipeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "HubPipelineVersion")]
pub struct PipelineVersion {
    /// The number, from 1.
    #[schemars(with = "VersionNumberSchema")]
    pub version: u32,
    /// A hash of the document and its includes.
    pub hash: Text,
    /// When it was stored.
    pub created_at: Timestamp,
    /// Whether a test run has completed, so that it can be published.
    pub has_passed: bool,
    /// The last test run.
    pub last_test: Option<PipelineTest>,
}

/// A request for a test run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
#[schemars(title = "WantedHubTest")]
pub struct TestRequest {
    /// The version. The default is the latest.
    #[schemars(with = "Option<VersionNumberSchema>")]
    pub version: Option<u32>,
    /// The inputs. The default is the document's `sample_input`.
    pub inputs: Option<Map>,
    /// The device whose settings the run reads. The default is the first that has all that the hub lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device: Option<Text>,
}

/// How a test run has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PipelineTest {
    /// The run, which the host lists among its others.
    pub run_id: RunId,
    /// Its status. The test has passed if the run completed.
    pub status: RunStatus,
    /// When it ended.
    pub at: Timestamp,
    /// Why it did not complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ResultError>,
}

/// A test run with its output.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "HubTestReport")]
pub struct TestReport {
    /// The version that ran.
    #[schemars(with = "VersionNumberSchema")]
    pub version: u32,
    /// Whether the run completed.
    pub passed: bool,
    /// How it ended.
    #[serde(flatten)]
    pub test: PipelineTest,
    /// The device whose settings the run had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<Text>,
    /// The output; null unless the run completed.
    pub output: Value,
}
