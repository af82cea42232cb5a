//! The `PythonCode` node: runs Python source with the inputs as variables.

use kailash_core::{
    Map, Result,
    import::SdkNode,
    node::{Body, BuildContext, NodeType, Role, Setup, Spec},
    validate::Issue,
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as Json;

use crate::{
    SandboxMode,
    environment::ScriptEnvironment,
    python::Mode,
    script::{self, Script, check_source, time_limit},
    sdk,
};

/// Runs Python statements and outputs the value of `result`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PythonCode {
    /// The Python statements. Each input is a variable of the same name; an absent input is undefined.
    #[schemars(transform = Role::Code)]
    code: String,
    /// A human-readable label.
    #[serde(default)]
    #[expect(dead_code, reason = "documentation only")]
    #[schemars(transform = Role::Data)]
    name: Option<String>,
    /// A human-readable description of the code.
    #[serde(default)]
    #[expect(dead_code, reason = "documentation only")]
    #[schemars(transform = Role::Data)]
    description: Option<String>,
    /// The trust level of the code. Restricted code cannot use files, sockets or processes.
    #[serde(default)]
    sandbox_mode: SandboxMode,
    /// The timeout of one execution, in seconds. Defaults to the timeout of the host's Python pool, 30.
    #[serde(default)]
    timeout: Option<f64>,
    /// The number of code lines above which validation reports a warning.
    #[serde(default)]
    max_code_lines: Option<usize>,
    /// Has no effect: the sandbox selected by `sandbox_mode` always applies, regardless of the code.
    #[serde(default)]
    #[expect(dead_code, reason = "accepted so that exports can be read; the sandbox is always on")]
    validate_security: bool,
    /// Default values for variables that no input provides.
    #[serde(default)]
    #[schemars(with = "serde_json::Map<String, Json>")]
    #[schemars(transform = Role::Data)]
    variables: Map,
    /// The variables to output instead of `result`. A variable that the code does not set produces no value.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    outputs: Option<Vec<String>>,
    /// Whether modules such as `math`, `re` and `json` can be used without importing them.
    #[serde(default)]
    ready_modules: bool,
    /// Whether data frames, NaN and infinities reach other Python nodes unchanged, and maps with numeric keys can still
    /// be indexed by number. Other nodes see such a data frame as a map with the key `$frame`.
    #[serde(default)]
    pass_objects: bool,
    /// Whether the code can call `get_workflow_context(key)` and `set_workflow_context(key, value)`. They read and
    /// write the map `_context`, which is initialized from the inputs with the prefix `_context_`.
    #[serde(default)]
    shared_context: bool,
    #[serde(default)]
    #[schemars(skip)]
    function: Option<Json>,
    #[serde(default)]
    #[schemars(skip)]
    class_type: Option<Json>,
    #[serde(default)]
    #[schemars(skip)]
    process_method: Option<Json>,
    #[serde(default)]
    #[schemars(skip)]
    input_types: Option<Json>,
    #[serde(default)]
    #[schemars(skip)]
    output_type: Option<Json>,
    #[serde(default)]
    #[schemars(skip)]
    input_schema: Option<Json>,
    #[serde(default)]
    #[schemars(skip)]
    output_schema: Option<Json>,
    #[serde(skip)]
    is_short_form: bool,
}

impl PythonCode {
    /// Returns the configured parameters that refer to Python objects, which a document cannot contain.
    fn unsupported(&self) -> impl Iterator<Item = &'static str> {
        let parameters = [
            ("function", &self.function),
            ("class_type", &self.class_type),
            ("process_method", &self.process_method),
            ("input_types", &self.input_types),
            ("output_type", &self.output_type),
            ("input_schema", &self.input_schema),
            ("output_schema", &self.output_schema),
        ];
        parameters.into_iter().filter(|(_, value)| value.is_some()).map(|(name, _)| name)
    }
}

impl NodeType for PythonCode {
    fn spec() -> Spec {
        let summary = "Runs Python statements and outputs the value of `result`.";
        script::spec("PythonCode", summary).seconds(&["timeout"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.is_short_form = setup.nesting.is_short_form();
        setup.effect = self.sandbox_mode.effect();
        script::set_outputs(self.outputs.as_deref(), setup);
        time_limit(self.timeout, setup);
        script::check_policy_timeout(self.timeout, setup);
        check_source(&self.code, self.max_code_lines, setup);
        for name in self.unsupported() {
            let issue = Issue::error("python.unsupported", format!("PythonCode does not support `{name}`"));
            setup.issues.push(issue.at(format!("config.{name}")).hint("put the source into `code`"));
        }
        Ok(())
    }

    fn sdk(_: &str) -> SdkNode {
        sdk::python_code()
    }

    fn always_emits(&self, _: &str) -> bool {
        // A script may leave any of its named outputs unset.
        self.outputs.is_none()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let timeout = self.timeout.and_then(|seconds| std::time::Duration::try_from_secs_f64(seconds).ok());
        let code = self.code.as_str().into();
        let environment = ScriptEnvironment {
            variables: self.variables.clone(),
            outputs: self.outputs.clone(),
            modules: self.ready_modules,
            context: self.shared_context,
            fixed_data: false,
            objects: self.pass_objects,
            folder: self.sandbox_mode.folder(self.is_short_form, cx),
        };
        Script { code, mode: Mode::Exec, sandbox: self.sandbox_mode, timeout, environment }.body(cx)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{
        Error, ErrorKind, Registry, Services, Value,
        node::Effect,
        testing::NodeTest,
        validate::{Issues, Severity},
        value,
    };
    use kailash_nodes_kit::python_settings::PythonSettings;

    use super::*;
    use crate::python::PythonPool;

    fn services() -> Services {
        Services::builder().with(PythonPool::new(PythonSettings::default())).unwrap().build()
    }

    async fn run(config: Value, inputs: Value) -> Result<Value> {
        let mut registry = Registry::new();
        registry.register::<PythonCode>()?;
        let names: Vec<String> = inputs.as_map().unwrap().keys().map(ToString::to_string).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let node = NodeTest::from_registry(&registry, "PythonCodeNode", config, &services(), &names)?;
        Ok(node.run(inputs).await?.get("result").cloned().unwrap())
    }

    #[tokio::test]
    async fn inputs_are_variables_and_result_is_the_output() {
        let result =
            run(value!({"code": "result = {'out': [x * 2 for x in xs]}"}), value!({"xs": [1, 2, 3]})).await;
        assert_eq!(result.unwrap(), value!({"out": [2, 4, 6]}));
    }

    #[tokio::test]
    async fn bytes_round_trip() {
        let inputs = value!({"data": (Value::bytes(vec![1_u8, 2, 255]))});
        assert_eq!(
            run(value!({"code": "result = data[::-1]"}), inputs).await.unwrap(),
            Value::bytes(vec![255_u8, 2, 1])
        );
    }

    #[tokio::test]
    async fn an_exception_is_a_node_error_with_its_line() {
        let error = run(value!({"code": "x = 1\nresult = x / 0"}), value!({})).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Node, "python.raised"));
        assert_eq!(error.place(), Some("code line 2"));
        assert!(error.message().contains("division by zero"), "{error}");
    }

    #[tokio::test]
    async fn absent_input_is_undefined_and_the_hint_names_it() {
        let error = run(value!({"code": "result = nothing"}), value!({})).await.unwrap_err();
        assert_eq!(error.code(), "python.raised");
        assert!(error.hint().unwrap().contains("`nothing`"), "{error:?}");
    }

    #[tokio::test]
    async fn restricted_code_is_denied_files() {
        let code = "result = open('/etc/hostname').read()";
        let error = run(value!({"code": code}), value!({})).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "python.denied"), "{error:?}");
    }

    #[tokio::test]
    async fn trusted_code_reads_files() {
        let code = "result = open('/proc/self/comm').read() != ''";
        let result = run(value!({"code": code, "sandbox_mode": "trusted"}), value!({})).await;
        assert_eq!(result.unwrap(), value!(true));
    }

    #[tokio::test]
    async fn code_that_runs_too_long_times_out() {
        let config = value!({"code": "while True: pass", "timeout": 0.2});
        let error = run(config, value!({})).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Timeout, "python.timeout"));
    }

    #[tokio::test]
    async fn syntax_errors_and_a_missing_result_are_invalid() {
        let error = run(value!({"code": "result = = 1"}), value!({})).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "python.syntax"));
        let error = run(value!({"code": "x = 1"}), value!({})).await.unwrap_err();
        assert_eq!(error.code(), "python.no_result");
    }

    #[tokio::test]
    async fn an_input_without_a_json_form_is_named() {
        let error = run(value!({"code": "result = 1"}), value!({"x": (f64::NAN)})).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("python.value", Some("input x")));
    }

    #[test]
    fn missing_pool_is_reported() {
        let error = NodeTest::new::<PythonCode>(value!({"code": "result = 1"}), &Services::default()).err();
        assert_eq!(error.as_ref().map(Error::code), Some("service.missing"));
    }

    #[test]
    fn trusted_code_is_effectful_and_long_code_causes_a_warning() {
        let mut registry = Registry::new();
        registry.register::<PythonCode>().unwrap();
        let configure = |config: Value| {
            registry.get("PythonCode").unwrap().configure(
                &config.into_map().unwrap(),
                &registry,
                &kailash_core::validate::Nesting::default(),
            )
        };
        let node = configure(value!({"code": "a = 1\nresult = a", "max_code_lines": 1})).unwrap();
        assert_eq!((node.effect, node.warnings[0].severity), (Effect::Pure, Severity::Warning));
        let node = configure(value!({"code": "result = 1", "sandbox_mode": "trusted"})).unwrap();
        assert_eq!(node.effect, Effect::Effectful);
    }

    #[test]
    fn python_object_parameters_are_all_rejected() {
        let mut registry = Registry::new();
        registry.register::<PythonCode>().unwrap();
        let config =
            value!({"code": "", "function": "f", "output_schema": {}, "timeout": (-1), "class_type": null});
        let issues = registry
            .get("PythonCode")
            .unwrap()
            .configure(config.as_map().unwrap(), &registry, &kailash_core::validate::Nesting::default())
            .unwrap_err();
        let codes: Vec<&str> = issues.iter().map(|issue| issue.code.as_str()).collect();
        assert_eq!(codes, ["config.timeout", "python.empty", "python.unsupported", "python.unsupported"]);
        assert!(Error::from(Issues(issues)).message().contains("`function`"));
    }
}
