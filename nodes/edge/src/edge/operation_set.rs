//! The config check and the body of a node that runs one of several operations on a service of the host.

use kailash_core::{
    Result,
    node::{Body, BuildContext, Context, Ports, Setup},
};
use kailash_nodes_kit::{operation, output_form::OutputForm};

use super::{
    operation_inputs::{InputErrorCodes, OperationInputs},
    outputs::{OperationOutputs, to_port_outputs},
};

/// The operations of a node type, of which its `operation` input selects one.
#[derive(Clone, Copy)]
pub(super) struct OperationSet {
    /// The names of the operations, separated by spaces.
    pub(super) names: &'static str,
    /// The name of the service that they run on.
    pub(super) service: &'static str,
    pub(super) codes: &'static InputErrorCodes,
}

impl OperationSet {
    /// Rejects a config with an unknown operation.
    pub(super) fn validate_config(self, setup: &Setup<'_>) -> Result<()> {
        operation::validate_configured(setup, |name| self.validate(name))
    }

    /// Builds the body of a node with these ports. It calls `run` only with an operation of this set.
    pub(super) fn body<S, F>(
        self,
        ports: Ports,
        form: OutputForm,
        cx: &BuildContext<'_>,
        run: fn(S, OperationInputs, Context) -> F,
    ) -> Result<Body>
    where
        S: Clone + Send + Sync + 'static,
        F: Future<Output = Result<OperationOutputs>> + Send + 'static,
    {
        let service = cx.services.require::<S>(self.service)?.clone();
        Ok(Body::future(move |inputs, cx| {
            let service = service.clone();
            let ports = ports.clone();
            async move {
                let inputs = OperationInputs::new(&ports, form, self.codes, inputs)?;
                self.validate(&inputs.operation)?;
                let outputs = run(service, inputs, cx).await?;
                Ok(to_port_outputs(&ports, outputs).into())
            }
        }))
    }

    fn validate(self, name: &str) -> Result<()> {
        operation::validate(self.codes.unknown_operation, name, self.names)
    }
}

/// Implements `NodeType::configure` and `NodeType::build` from an [`OperationSet`] and the function that runs its
/// operations. The config must have the fields `outputs` and `fail_on_error`. This is a macro because the orphan rule
/// forbids a blanket impl.
macro_rules! configure_and_build {
    ($operations:expr, $run:expr) => {
        fn configure(&mut self, setup: &mut ::kailash_core::node::Setup<'_>) -> ::kailash_core::Result<()> {
            $operations.validate_config(setup)
        }

        fn reads_open_inputs() -> bool {
            false
        }

        fn fail_on_error(&self) -> Option<bool> {
            self.fail_on_error
        }

        fn build(
            &self,
            cx: &::kailash_core::node::BuildContext<'_>,
        ) -> ::kailash_core::Result<::kailash_core::node::Body> {
            $operations.body(Self::spec().ports, self.outputs, cx, $run)
        }
    };
}

pub(super) use configure_and_build;
