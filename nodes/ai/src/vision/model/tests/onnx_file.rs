//! Writes small ONNX models. The numbers of the fields are those of `onnx.proto`.

use tempfile::NamedTempFile;

pub(super) const FLOAT: u64 = 1;
pub(super) const UINT8: u64 = 2;
pub(super) const INT64: u64 = 7;
pub(super) const DOUBLE: u64 = 11;

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    [bytes, vec![number as u8]].concat()
}

fn number(field: u64, value: u64) -> Vec<u8> {
    [varint(field << 3), varint(value)].concat()
}

fn message(field: u64, content: impl AsRef<[u8]>) -> Vec<u8> {
    [varint(field << 3 | 2), varint(content.as_ref().len() as u64), content.as_ref().to_vec()].concat()
}

pub(super) fn integer(name: &str, value: u64) -> Vec<u8> {
    [message(1, name), number(3, value)].concat()
}

pub(super) fn integers(name: &str, values: &[u64]) -> Vec<u8> {
    [message(1, name), values.iter().flat_map(|value| number(8, *value)).collect()].concat()
}

pub(super) fn floats(name: &str, values: &[f32]) -> Vec<u8> {
    let field = |value: &f32| [varint(7 << 3 | 5), value.to_le_bytes().to_vec()].concat();
    [message(1, name), values.iter().flat_map(field).collect()].concat()
}

pub(super) fn texts(name: &str, values: &[&str]) -> Vec<u8> {
    [message(1, name), values.iter().flat_map(|value| message(9, value)).collect()].concat()
}

#[derive(Default)]
pub(super) struct OnnxFile {
    graph: Vec<u8>,
    metadata: Vec<u8>,
}

impl OnnxFile {
    /// Starts a model that takes a picture of 64 x 64 pixels as `images`.
    pub(super) fn for_pictures() -> Self {
        Self::default().input("images", FLOAT, &[1, 3, 64, 64])
    }

    pub(super) fn input(mut self, name: &str, dtype: u64, shape: &[u64]) -> Self {
        let shape: Vec<u8> = shape.iter().flat_map(|length| message(1, number(1, *length))).collect();
        let tensor_type = message(1, [number(1, dtype), message(2, shape)].concat());
        self.graph.extend(message(11, [message(1, name), message(2, tensor_type)].concat()));
        self
    }

    /// Adds an output that `operator` computes.
    pub(super) fn output(mut self, name: &str, operator: &str, inputs: &[&str]) -> Self {
        let inputs = inputs.iter().flat_map(|input| message(1, input)).collect();
        self.graph.extend(message(1, [inputs, message(2, name), message(4, operator)].concat()));
        self.graph.extend(message(12, message(1, name)));
        self
    }

    /// Adds an output that always is `rows`, with the shape `[1, rows, columns]`.
    pub(super) fn constant(self, name: &str, rows: &[Vec<f32>]) -> Self {
        self.tensor(name, &[1, rows.len(), rows[0].len()], &rows.concat())
    }

    /// Adds an output that always is `numbers`.
    pub(super) fn tensor(mut self, name: &str, shape: &[usize], numbers: &[f32]) -> Self {
        let weights = format!("{name}.weights");
        let shape = shape.iter().flat_map(|length| number(1, *length as u64)).collect();
        let data: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        self.graph
            .extend(message(5, [shape, number(2, FLOAT), message(8, &weights), message(9, data)].concat()));
        self.output(name, "Identity", &[&weights])
    }

    /// Adds the constant `name` of the type int64.
    pub(super) fn whole_number(mut self, name: &str, value: u64) -> Self {
        self.graph.extend(message(
            5,
            [number(1, 1), number(2, INT64), message(8, name), message(9, value.to_le_bytes())].concat(),
        ));
        self
    }

    /// Adds the constant `name`, whose two floats are in the file at `location`.
    pub(super) fn external(mut self, name: &str, location: &str) -> Self {
        let place = message(13, [message(1, "location"), message(2, location)].concat());
        self.graph.extend(message(
            5,
            [number(1, 2), number(2, FLOAT), message(8, name), place, number(14, 1)].concat(),
        ));
        self
    }

    /// Adds an operator with `attributes`. One whose name starts with `ml.` belongs to `ai.onnx.ml`.
    pub(super) fn node(
        mut self,
        operator: &str,
        input: &str,
        outputs: &[&str],
        attributes: &[Vec<u8>],
    ) -> Self {
        let mut node = message(1, input);
        node.extend(outputs.iter().flat_map(|output| message(2, output)));
        node.extend(attributes.iter().flat_map(|attribute| message(5, attribute)));
        node.extend(match operator.strip_prefix("ml.") {
            Some(operator) => [message(4, operator), message(7, "ai.onnx.ml")].concat(),
            None => message(4, operator),
        });
        self.graph.extend(message(1, node));
        self
    }

    /// Declares an output that a node computes.
    pub(super) fn declare(mut self, name: &str) -> Self {
        self.graph.extend(message(12, message(1, name)));
        self
    }

    pub(super) fn metadata(mut self, key: &str, value: &str) -> Self {
        self.metadata.extend(message(14, [message(1, key), message(2, value)].concat()));
        self
    }

    pub(super) fn save(self) -> NamedTempFile {
        let file = NamedTempFile::new().unwrap();
        let model = [number(1, 8), message(7, self.graph), message(8, number(2, 17)), self.metadata];
        std::fs::write(&file, model.concat()).unwrap();
        file
    }
}
