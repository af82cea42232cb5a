//! The inputs and outputs that a model declares.

use std::fmt;

use kailash_core::Text;
use rten_onnx::onnx::{DataType, ValueInfoProto};

pub(super) struct ModelPort {
    pub(super) name: String,
    /// The type of its elements, if it is declared.
    pub(super) element: Option<DataType>,
    /// Its shape, if that is declared, with `None` for a dimension of any length.
    pub(super) shape: Option<Vec<Option<usize>>>,
    /// The name of each column, for an output that is a map of probabilities for each row.
    pub(super) classes: Option<Vec<Text>>,
    /// Whether the model was trained to take NaN for a missing number in this input.
    pub(super) takes_missing: bool,
}

impl ModelPort {
    pub(super) fn of(declaration: &ValueInfoProto) -> Self {
        let mut port = Self {
            name: declaration.name.clone().unwrap_or_default(),
            element: None,
            shape: None,
            classes: None,
            takes_missing: false,
        };
        let Some(tensor) = declaration.r#type.as_ref().and_then(|kind| kind.tensor_type.as_ref()) else {
            return port;
        };

        port.element = tensor.elem_type;
        if let Some(shape) = &tensor.shape {
            let lengths = shape.dim.iter().map(|dimension| usize::try_from(dimension.dim_value?).ok());
            port.shape = Some(lengths.collect());
        }
        port
    }

    /// Returns whether the engine computes its elements as f32.
    pub(super) fn is_float(&self) -> bool {
        matches!(self.element, None | Some(DataType::FLOAT | DataType::DOUBLE | DataType::FLOAT16))
    }

    pub(super) fn accepts(&self, shape: &[usize]) -> bool {
        let Some(declared) = &self.shape else { return true };
        let fits = |(declared, length): (&Option<usize>, &usize)| {
            declared.is_none_or(|declared| declared == *length)
        };
        declared.len() == shape.len() && declared.iter().zip(shape).all(fits)
    }

    /// Returns its shape for a batch of one, unless a further dimension can vary.
    pub(super) fn shape_for_one(&self) -> Option<Vec<usize>> {
        let (batch, rest) = self.shape.as_ref()?.split_first()?;
        let lengths = std::iter::once(Some(batch.unwrap_or(1))).chain(rest.iter().copied());
        // Some exporters write 0 for a length that they do not know.
        lengths.map(|length| length.filter(|length| *length > 0)).collect()
    }
}

/// Such as `` `images` (float [?, 3, 640, 640]) ``.
impl fmt::Display for ModelPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if let Some(element) = self.element {
            parts.push(element.to_string().to_lowercase());
        }
        if let Some(shape) = &self.shape {
            let text = |length: &Option<usize>| length.map_or("?".to_owned(), |length| length.to_string());
            parts.push(format!("[{}]", shape.iter().map(text).collect::<Vec<_>>().join(", ")));
        }

        if parts.is_empty() {
            write!(f, "`{}`", self.name)
        } else {
            write!(f, "`{}` ({})", self.name, parts.join(" "))
        }
    }
}

/// Lists `ports` for a message.
pub(super) fn listed(ports: &[ModelPort]) -> String {
    ports.iter().map(ModelPort::to_string).collect::<Vec<_>>().join(", ")
}
