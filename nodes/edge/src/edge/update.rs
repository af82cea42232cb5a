//! The `update_fn` of a state update: an expression, or Python in a confined worker.

use std::sync::Arc;

use kailash_core::{
    Error, Map, Result, Value,
    expr::{EvaluationTime, Expr},
    node::Context,
};
use kailash_nodes_python::{
    SandboxMode,
    environment::ScriptEnvironment,
    python::{Mode, PythonPool},
    script::Script,
};

/// A function that computes a new value from the current one.
pub(super) enum UpdateFunction {
    Expression(Expr),
    Python(Script),
}

impl UpdateFunction {
    /// Parses `lambda x: ...`, a `def` with one parameter, or an expression over `value`.
    ///
    /// # Errors
    /// Fails on a syntax error in an expression. Python syntax errors surface only when the function is called.
    pub(super) fn parse(source: &str) -> Result<Self> {
        let source = source.trim();
        let code = if source.starts_with("lambda") {
            format!("result = ({source})(value)")
        } else if let Some(name) = source.strip_prefix("def ").and_then(|rest| rest.split('(').next()) {
            format!("{source}\nresult = {}(value)", name.trim())
        } else {
            return Expr::compile(source).map(Self::Expression).map_err(|error| error.at("update_fn"));
        };
        let mode = Mode::Exec;
        let sandbox = SandboxMode::Restricted;
        Ok(Self::Python(Script {
            code: Arc::from(code),
            mode,
            sandbox,
            timeout: None,
            environment: ScriptEnvironment::default(),
        }))
    }

    /// Applies the function to `value` and returns the new value.
    ///
    /// # Errors
    /// The function's own error; kind `Missing`, code `state.python`, if no Python workers are available.
    pub(super) async fn apply(&self, value: Value, pool: Option<&PythonPool>, cx: &Context) -> Result<Value> {
        let variables: Map = [("value".into(), value)].into_iter().collect();
        match self {
            Self::Expression(expression) => {
                let _now = EvaluationTime::set(cx.logical_time());
                expression.eval(variables).map_err(|error| error.at("update_fn"))
            }
            Self::Python(script) => {
                let pool =
                    pool.ok_or_else(|| Error::missing("state.python", "no Python workers are available"))?;
                script.run(pool, &variables, cx).await.map_err(|error| error.at("update_fn"))
            }
        }
    }
}
