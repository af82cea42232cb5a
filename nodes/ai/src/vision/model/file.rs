//! Reads an ONNX file with its files of weights, and finds what the engine cannot compute as the file demands.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result};
use kailash_nodes_kit::files;
use rten_onnx::{
    onnx::{DataLocation, DataType, GraphProto, ModelProto, StringStringEntryProto, TensorProto},
    protobuf::{DecodeMessage, ValueReader},
};

use super::{
    errors::{doubt, model_error},
    port::ModelPort,
    texts::{ConstantTexts, TextCodes},
};

/// The limit of the format for the file of a model. Its files of weights may have as much together.
const MAX_MODEL_BYTES: u64 = 2 << 30;

/// Returns the path of a file that a model names beside itself, if the policy allows it. Blocks.
pub(in crate::vision) type FindWeights<'a> = &'a dyn Fn(&str) -> Result<PathBuf>;

pub(super) struct ModelFile {
    /// Everything but the graph.
    pub(super) header: ModelProto,
    pub(super) graph: GraphProto,
    pub(super) texts: TextCodes,
    /// The content of each file of weights, under the name that `graph` has for it.
    pub(super) weights: Vec<(String, Vec<u8>)>,
}

impl ModelFile {
    /// Blocks.
    pub(super) fn read(path: &Path, find_weights: FindWeights<'_>) -> Result<Self> {
        let content = files::read(path, MAX_MODEL_BYTES)?;
        let not_onnx = || {
            model_error("the file is not in the ONNX format, or it is incomplete").with_hint(
                "export the model to ONNX; a file of PyTorch, a pickle or a pointer of Git LFS does not work",
            )
        };
        let mut header = ModelProto::parse_buf(&content).map_err(|_| not_onnx())?;
        let mut graph = header.graph.take().ok_or_else(not_onnx)?;

        let mut texts = TextCodes::default();
        if graph.initializer.iter().any(|constant| constant.data_type == Some(DataType::STRING)) {
            let found = ConstantTexts::decode(ValueReader::from_buf(&content)).map_err(|_| not_onnx())?;
            for (constant, own) in graph.initializer.iter_mut().zip(found.0) {
                if constant.data_type == Some(DataType::STRING) {
                    constant.data_type = Some(DataType::INT32);
                    constant.int32_data = own.iter().map(|text| texts.add(text)).collect();
                }
            }
        }

        let mut weights = WeightFiles { find: find_weights, read: BTreeMap::new(), bytes: 0 };
        weights.read_for_graph(&mut graph)?;
        Ok(Self { header, graph, texts, weights: weights.read.into_values().collect() })
    }

    /// Returns a warning if the model chooses among overlapping boxes by itself. The engine relates their overlap to the
    /// rectangle around both, and not to their union.
    pub(super) fn suppression_warning(&self) -> Option<Error> {
        self.graph.node.iter().find(|node| node.op_type.as_deref() == Some("NonMaxSuppression"))?;
        Some(doubt(
            "of boxes that overlap, the model's `NonMaxSuppression` may keep others here than under onnxruntime",
            "export it without `nms=True`; the node then suppresses them as YOLO's own library does",
        ))
    }

    /// Returns a warning if the engine, which computes with 32 bits, is less precise than the model.
    pub(super) fn precision_warning(&self) -> Option<Error> {
        let mut ports = self.graph.input.iter().chain(&self.graph.output).map(ModelPort::of);
        let constants = &self.graph.initializer;
        if ports.any(|port| port.element == Some(DataType::DOUBLE))
            || constants.iter().any(|constant| constant.data_type == Some(DataType::DOUBLE))
        {
            return Some(doubt(
                "the model computes in float64, and runs in float32 here, with a precision of 7 digits",
                "export it for float32 and check its results, or run it with onnxruntime in a `Python` node",
            ));
        }
        None
    }
}

struct WeightFiles<'a> {
    find: FindWeights<'a>,
    /// By the name in the model: a name that rten accepts, and the content.
    read: BTreeMap<String, (String, Vec<u8>)>,
    bytes: u64,
}

impl WeightFiles<'_> {
    fn read_for_graph(&mut self, graph: &mut GraphProto) -> Result<()> {
        for constant in &mut graph.initializer {
            self.read_for(constant)?;
        }
        for attribute in graph.node.iter_mut().flat_map(|node| &mut node.attribute) {
            if let Some(constant) = &mut attribute.t {
                self.read_for(constant)?;
            }
            if let Some(inner) = &mut attribute.g {
                self.read_for_graph(inner)?;
            }
        }
        Ok(())
    }

    /// Reads the file of `constant`, if it has one. rten takes only some names, and demands an offset and a length.
    fn read_for(&mut self, constant: &mut TensorProto) -> Result<()> {
        if constant.data_location != Some(DataLocation::EXTERNAL) {
            return Ok(());
        }

        let entry = |key: &str| {
            let entry = constant.external_data.iter().find(|entry| entry.key.as_deref() == Some(key));
            entry.and_then(|entry| entry.value.clone())
        };
        let (alias, content) = self.file(&entry("location").unwrap_or_default())?;
        let offset = entry("offset").unwrap_or_else(|| "0".to_owned());
        let rest = content.len().saturating_sub(offset.parse().unwrap_or(0));
        let length = entry("length").unwrap_or_else(|| rest.to_string());

        let entries = [("location", alias.clone()), ("offset", offset), ("length", length)];
        constant.external_data = entries
            .map(|(key, value)| StringStringEntryProto { key: Some(key.into()), value: Some(value) })
            .into();
        Ok(())
    }

    fn file(&mut self, location: &str) -> Result<&(String, Vec<u8>)> {
        let name = location.strip_prefix("./").unwrap_or(location);
        if !self.read.contains_key(name) {
            if Path::new(name).file_name() != Some(name.as_ref()) {
                return Err(model_error(format!(
                    "the model has weights in `{name}`, which is not beside it"
                ))
                .with_hint("save it again with its weights in the same folder"));
            }

            let content = (self.find)(name).and_then(|path| files::read(&path, MAX_MODEL_BYTES - self.bytes));
            let content = content.map_err(|error| {
                error.with_hint(format!("the model has its weights in `{name}`: keep that file beside it"))
            })?;
            self.bytes += content.len() as u64;
            self.read.insert(name.to_owned(), (format!("{name}.data"), content));
        }
        Ok(&self.read[name])
    }
}
