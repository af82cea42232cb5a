//! The errors of models.

use std::fmt::Display;

use kailash_core::Error;

pub(super) fn model_error(message: impl Display) -> Error {
    Error::invalid("onnx.model", message.to_string())
}

pub(super) fn input_error(message: impl Display) -> Error {
    Error::invalid("onnx.input", message.to_string())
}

pub(super) fn operator_error(problem: impl Display) -> Error {
    Error::invalid("onnx.operator", format!("the model has an unsupported operator: {problem}"))
        .with_hint("run the model with onnxruntime in a `Python` node")
}

/// Returns the error for a model whose outputs are not those of its task.
pub(super) fn task_error(message: impl Display) -> Error {
    model_error(message).with_hint("choose the `task` that fits the model")
}

/// Returns the warning about a model that loads, and may not give what its user expects.
pub(super) fn doubt(message: impl Display, hint: &'static str) -> Error {
    Error::invalid("onnx.doubt", message.to_string()).with_hint(hint)
}
