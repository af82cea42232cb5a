//! Workflows: the unvalidated `Document`, the `WorkflowBuilder`, and the validated `Workflow`.

mod builder;
mod builder_import;
mod cycle_limits;
mod document;
mod graph;
mod input_roles;
mod input_schema;
mod inputs;
mod items;
mod link;
mod open_inputs;
mod output_schema;
mod outputs;
mod params;
mod place;
mod place_combination;
mod place_spellings;
mod place_validation;
mod result_kinds;
mod shorten;
mod variables;
mod vars;
mod work_dir;

pub use builder::WorkflowBuilder;
pub use cycle_limits::CycleLimits;
pub(crate) use document::AFTER;
pub use document::{
    ConnectionDraft, ConnectionField, CycleDraft, Dialect, Document, DocumentFiles, DocumentFolder, NodeDraft,
};
pub use graph::{Cycle, Edge, Node, Workflow};
pub use inputs::{DeclaredInput, InputDraft, InputType};
pub use link::{Link, Qos};
pub use open_inputs::{Closed, OpenInputs};
pub use outputs::{DeclaredOutput, OutputDraft};
pub use params::Params;
pub use place::{
    ALL_NODES, AllocationPolicy, Coordinates, PlaceRules, PlaceSection, PlacementGoal, ResourceAmounts,
};
pub(crate) use place_validation::place_errors;
pub use place_validation::validate_place;
pub(crate) use result_kinds::ResultKinds;
pub use variables::UnconnectedVariable;
pub(crate) use variables::VariableSources;
pub(crate) use vars::Vars;
pub use vars::{VAR_MISSING, VarDraft};
pub use work_dir::WorkDir;
