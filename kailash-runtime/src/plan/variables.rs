//! Checks before a run starts that the variables without which it cannot succeed have a value.

use kailash_core::{Workflow, validate::Issue, workflow::UnconnectedVariable};

use super::{BoundParams, Plan, positions::position};

/// The maximum number of reported variables, each of which searches for a similar name.
const MAX_REPORTED: usize = 100;

/// Returns the variables without which a run is refused.
pub(super) fn required_variables(workflow: &Workflow) -> Vec<UnconnectedVariable> {
    if !workflow.has_signature() {
        return Vec::new();
    }
    let mut variables = workflow.unconnected_variables();
    variables.retain(|variable| variable.required);
    variables.shrink_to_fit();
    variables
}

impl Plan {
    /// Adds an issue for each required variable that has no value in `bound`.
    pub(super) fn check_variables(&self, bound: &BoundParams, issues: &mut Vec<Issue>) {
        let is_missing = |variable: &&UnconnectedVariable| match variable.input {
            Some(input) => bound.values[self.input_offsets[variable.node] as usize + input].is_none(),
            None => {
                variable.is_enclosed() || !extra_names(bound, variable.node).any(|name| variable.name == name)
            }
        };
        for variable in self.variables.iter().filter(is_missing).take(MAX_REPORTED) {
            let values = &bound.values[self.input_offsets[variable.node] as usize..];
            let inputs = self.workflow.nodes()[variable.node].inputs.iter().zip(values);
            let with_value = inputs.filter(|(_, value)| value.is_some()).map(|(name, _)| name.as_str());
            let supplied: Vec<&str> = with_value.chain(extra_names(bound, variable.node)).collect();
            let issue = variable.missing(&self.workflow, &supplied);
            // A declared input may be reported already, or target several variables.
            if !issues.contains(&issue) {
                issues.push(issue);
            }
        }
    }
}

/// Returns the names of the run parameters that `node` receives beside its inputs.
fn extra_names(bound: &BoundParams, node: usize) -> impl Iterator<Item = &str> {
    bound.extra(position(node)).into_iter().flat_map(|named| named.iter()).map(|(name, _)| name.as_str())
}

#[cfg(test)]
mod tests {
    use kailash_core::{
        Registry, Result, Services, WorkflowBuilder,
        expr::Variable,
        node::{Body, BuildContext, NodeType, Outputs, Setup, Spec},
        value,
        workflow::Params,
    };

    use super::*;

    /// Reads the input that its config names.
    #[derive(serde::Deserialize, schemars::JsonSchema)]
    struct NamedReader {
        reads: String,
        #[serde(skip)]
        variables: Vec<Variable>,
    }

    impl NodeType for NamedReader {
        fn spec() -> Spec {
            Spec::new("NamedReader", "test", "Reads an input by name.").open_inputs()
        }

        fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
            self.variables = vec![Variable::required(&self.reads)];
            Ok(())
        }

        fn variables(&self) -> &[Variable] {
            &self.variables
        }

        fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
            Ok(Body::inline(|_, _| Ok(Outputs::default().into())))
        }
    }

    #[test]
    fn missing_variable_rejects_a_new_run_but_not_a_recorded_one() {
        let mut registry = Registry::new();
        registry.register::<NamedReader>().unwrap();
        let mut builder = WorkflowBuilder::new("test");
        builder.add_node("NamedReader", "node", value!({"reads": "x"}));
        builder.document_mut().outputs = Some(Vec::new());
        let plan = Plan::new(&builder.build(&registry).unwrap(), &Services::default()).unwrap();
        let issues = plan.bind(&Params::new().with("node", "y", 1)).err().unwrap();
        assert_eq!(issues.0[0].message, "the variable `x` has no value");
        assert!(plan.bind(&Params::new().with("node", "x", 1)).is_ok());
        assert!(plan.bind_recorded(&Params::new(), false).is_ok());
    }
}
