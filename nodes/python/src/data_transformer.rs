//! The `DataTransformer` node: applies a sequence of Python transformations to a value.

use kailash_core::{
    Error, Kind, Map, Result,
    import::SdkNode,
    node::{Body, BuildContext, NodeType, Role, Setup, Spec},
    ports,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{
    SandboxMode,
    environment::ScriptEnvironment,
    python::{Mode, PythonPool},
    script::{POOL_SERVICE, Script, time_limit},
    sdk,
};

/// Applies Python lambdas, expressions or statements to `data`, each to the result of the previous one.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DataTransformer {
    /// The transformations, in order. A lambda with one parameter is applied to each item of a list. Any other
    /// expression sees the current value as `data` and `x`. Statements set `result`.
    #[serde(default)]
    #[schemars(transform = Role::Code)]
    transformations: Vec<String>,
    /// Whether `data` remains the original input in every transformation, with the current value in `result`.
    /// Additional lambda parameters are then bound to the inputs of the same name, and statements need not set
    /// `result`.
    #[serde(default)]
    fixed_data: bool,
    /// Default values for variables that no input provides.
    #[serde(default)]
    #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
    #[schemars(transform = Role::Data)]
    variables: Map,
    /// The trust level of the code. Restricted code cannot use files, sockets or processes.
    #[serde(default)]
    sandbox_mode: SandboxMode,
    /// The timeout of one execution, in seconds. Defaults to the timeout of the host's Python pool, 30.
    #[serde(default)]
    timeout: Option<f64>,
    #[serde(skip)]
    is_short_form: bool,
}

ports! {
    inputs In {
        DATA as Data: optional(Kind::Any, "The input of the first transformation."),
    }
    outputs Out {
        RESULT: new(Kind::Any, "The result of the last transformation."),
    }
}

impl NodeType for DataTransformer {
    fn spec() -> Spec {
        Spec::new("DataTransformer", "code", "Applies a sequence of Python lambdas or statements to a value.")
            .ports(In)
            .open_inputs()
            .ports(Out)
            .requires::<PythonPool>(POOL_SERVICE)
            .seconds(&["timeout"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.is_short_form = setup.nesting.is_short_form();
        setup.effect = self.sandbox_mode.effect();
        time_limit(self.timeout, setup);
        crate::script::check_policy_timeout(self.timeout, setup);
        match self.transformations.iter().position(|source| source.trim().is_empty()) {
            Some(index) => {
                Err(Error::invalid("python.empty", "the code is empty")
                    .at(format!("transformations[{index}]")))
            }
            None => Ok(()),
        }
    }

    fn sdk(_: &str) -> SdkNode {
        sdk::data_transformer()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let code = serde_json::to_string(&self.transformations)
            .map_err(|error| Error::internal(format!("transformations as JSON: {error}")))?;
        let timeout = self.timeout.and_then(|seconds| std::time::Duration::try_from_secs_f64(seconds).ok());
        let variables = self.variables.clone();
        let fixed_data = self.fixed_data;
        let folder = self.sandbox_mode.folder(self.is_short_form, cx);
        let environment = ScriptEnvironment { variables, fixed_data, folder, ..ScriptEnvironment::default() };
        Script { code: code.into(), mode: Mode::Transform, sandbox: self.sandbox_mode, timeout, environment }
            .body(cx)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, Value, testing::NodeTest, value};
    use kailash_nodes_kit::python_settings::PythonSettings;

    use super::*;

    async fn run(transformations: Value) -> Result<Value> {
        let services = Services::builder().with(PythonPool::new(PythonSettings::default())).unwrap().build();
        let config = value!({"transformations": transformations, "data": [1, 2, 3]});
        let node = NodeTest::new::<DataTransformer>(config, &services)?;
        Ok(node.run(value!({})).await?.remove("result").unwrap())
    }

    #[tokio::test]
    async fn a_lambda_is_applied_to_each_item() {
        assert_eq!(run(value!(["lambda x: x*2"])).await.unwrap(), value!([2, 4, 6]));
    }

    #[tokio::test]
    async fn transformations_are_chained() {
        assert_eq!(
            run(value!(["lambda x: x*2", "sum(data)", "result = {'sum': data}"])).await.unwrap(),
            value!({"sum": 12})
        );
    }

    #[tokio::test]
    async fn no_transformations_return_the_data_unchanged() {
        assert_eq!(run(value!([])).await.unwrap(), value!([1, 2, 3]));
    }

    #[tokio::test]
    async fn empty_transformation_is_rejected() {
        let error = run(value!(["x", " "])).await.unwrap_err();
        assert!(error.message().contains("the code is empty"), "{error}");
    }
}
