//! The body of a node that runs a script: once in a run, and for each item in a flow.

mod stage;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use kailash_core::{
    Result, Text,
    node::{BoxFuture, CallInputs, CallOutputs, Context, Inputs, Outcome, Outputs, RunAsync, Stage},
};
use kailash_nodes_kit::variables;

use self::stage::ScriptStage;
use super::{SandboxMode, Script};
use crate::python::{CallAnswer, PythonPool};

#[derive(Clone)]
pub(super) struct ScriptBody {
    script: Arc<Script>,
    pool: PythonPool,
    /// The names of the inputs, which become variables.
    names: Arc<[Text]>,
    /// Whether the policy of a host caps the timeout.
    has_capped_timeout: bool,
}

impl ScriptBody {
    pub(super) fn new(script: Script, pool: PythonPool, names: &[Text], has_capped_timeout: bool) -> Self {
        Self { script: Arc::new(script), pool, names: names.into(), has_capped_timeout }
    }

    /// Returns `inputs` as a worker takes them.
    fn encode(&self, inputs: &Inputs) -> Result<Vec<u8>> {
        let variables = variables::from_inputs(&self.names, inputs);
        self.script.encode(&self.script.environment.worker_inputs(variables))
    }

    fn outputs_of(&self, answer: CallAnswer, cx: &Context) -> Result<Outputs> {
        match self.script.value_of(answer, cx) {
            Ok(value) => Ok(self.script.environment.outputs_of(value)),
            Err(error) if self.has_capped_timeout && error.code() == "python.timeout" => {
                Err(error
                    .with_hint("the node's `timeout` applies, up to `nodes.python.timeout_s` of the host"))
            }
            Err(error) => Err(error),
        }
    }

    async fn call(&self, inputs: Inputs, cx: &Context) -> Result<Outputs> {
        cx.check()?;
        let call = self.script.to_call(self.encode(&inputs)?);
        drop(inputs);

        let answers = self.pool.call_several(&call, &[]).await;
        self.outputs_of(CallAnswer::only(answers), cx)
    }
}

impl RunAsync for ScriptBody {
    fn run(&self, inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>> {
        let body = self.clone();
        Box::pin(async move { body.call(inputs, &cx).await.map(Outcome::from) })
    }

    fn as_stage(&self, inputs_of: CallInputs, outputs_of: CallOutputs) -> Option<Box<dyn Stage>> {
        // A lost worker makes the stage repeat calls, which only code without side effects allows.
        if self.script.sandbox == SandboxMode::Trusted {
            return None;
        }
        // A flow counts the outputs of one call as one item, and a stage can only emit them one by one.
        if self.script.environment.outputs.as_ref().is_some_and(|names| names.len() != 1) {
            return None;
        }
        Some(Box::new(ScriptStage { body: self.clone(), inputs_of, outputs_of }))
    }
}
