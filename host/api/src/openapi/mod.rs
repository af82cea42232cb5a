//! The parts from which routes build their OpenAPI descriptions.

mod components;
mod operation;
mod schemas;

pub(crate) use self::{
    components::{reference, remove},
    operation::{HostProfile, Operation},
    schemas::{
        ROLLED_OUT, example_document, nested_problem, place_section, problem_schema, shared_components,
        shared_responses, workflow_in_path, workflow_name,
    },
};
