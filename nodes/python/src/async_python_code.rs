//! The `AsyncPythonCode` node: runs Python source that may use `await`.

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

/// Runs Python statements in an event loop and outputs the value of `result`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AsyncPythonCode {
    /// The Python statements, which may use `await`. Each input is a variable of the same name; an absent input is
    /// undefined.
    #[schemars(transform = Role::Code)]
    code: String,
    /// A human-readable description of the code.
    #[serde(default)]
    #[expect(dead_code, reason = "documentation only")]
    #[schemars(transform = Role::Data)]
    description: Option<String>,
    /// The trust level of the code. Restricted code cannot use files, sockets or processes.
    #[serde(default)]
    sandbox_mode: SandboxMode,
    /// The timeout of one execution, in seconds.
    #[serde(default = "default_timeout")]
    timeout: f64,
    /// Has no effect: the code starts its own tasks. A value other than the default 10 causes a warning.
    #[serde(default = "default_tasks")]
    max_concurrent_tasks: u32,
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
    #[serde(skip)]
    is_short_form: bool,
}

fn default_timeout() -> f64 {
    30.0
}

fn default_tasks() -> u32 {
    10
}

impl NodeType for AsyncPythonCode {
    fn spec() -> Spec {
        let summary = "Runs Python statements that may use `await` and outputs the value of `result`.";
        script::spec("AsyncPythonCode", summary).seconds(&["timeout"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.is_short_form = setup.nesting.is_short_form();
        setup.effect = self.sandbox_mode.effect();
        script::set_outputs(self.outputs.as_deref(), setup);
        time_limit(Some(self.timeout), setup);
        // A stricter policy only shortens the default.
        script::check_policy_timeout(setup.config.contains_key("timeout").then_some(self.timeout), setup);
        check_source(&self.code, self.max_code_lines, setup);
        if self.max_concurrent_tasks != default_tasks() {
            let issue = Issue::warning("python.no_effect", "`max_concurrent_tasks` has no effect here");
            setup.issues.push(
                issue
                    .at("config.max_concurrent_tasks")
                    .hint("limit the tasks in the code with asyncio.Semaphore"),
            );
        }
        Ok(())
    }

    fn sdk(_: &str) -> SdkNode {
        sdk::async_python_code()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let timeout = std::time::Duration::try_from_secs_f64(self.timeout).ok();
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
        Script { code, mode: Mode::AsyncExec, sandbox: self.sandbox_mode, timeout, environment }.body(cx)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};
    use kailash_nodes_kit::python_settings::PythonSettings;

    use super::*;
    use crate::python::PythonPool;

    #[tokio::test]
    async fn code_may_await() {
        let services = Services::builder().with(PythonPool::new(PythonSettings::default())).unwrap().build();
        let code = "import asyncio\nawait asyncio.sleep(0.01)\nresult = {'ok':1}";
        let config = value!({"code": code, "timeout": 30, "max_concurrent_tasks": 10});
        let node = NodeTest::new::<AsyncPythonCode>(config, &services).unwrap();
        assert_eq!(node.run(value!({})).await.unwrap().get("result"), Some(&value!({"ok": 1})));
    }
}
