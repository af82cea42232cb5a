//! `ONNXModel`: runs an ONNX model on tensors, or on pictures with the steps of a task.

mod decode;
mod errors;
mod file;
mod integers;
mod labels;
mod ml;
mod network;
mod picture_input;
mod picture_model;
mod picture_output;
mod port;
mod prepare;
mod steps;
mod task;
mod tensors;
#[cfg(test)]
mod tests;
mod texts;
mod ties;
mod yolo;

use std::{num::NonZeroUsize, path::Path, sync::Arc};

use kailash_core::{
    Error, Kind, Map, Result, Value,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outputs, Role, Setup, Spec, StreamAdapter},
    ports,
};
use kailash_nodes_kit::policy::FileAccess;
use schemars::JsonSchema;
use serde::Deserialize;

use self::{labels::ClassLabels, network::Network, picture_input::MAX_INPUT_SIDE};
pub(super) use self::{
    picture_model::PictureModel,
    task::{Task, TaskConfig},
};
use super::{check_share, codec, detection::annotated, picture, reject};
use crate::llm::files::ModelCache;

/// It is low to leave CPU time for other nodes.
pub(super) const DEFAULT_THREADS: usize = 2;
const MAX_THREADS: usize = 64;

/// Runs an ONNX model on the CPU. The model is loaded when the workflow is validated or started, and its replicas share
/// it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OnnxModel {
    /// Path of the ONNX file, which has at most 2 GiB. Files of weights beside it may have as much together.
    #[schemars(transform = Role::ReadFile)]
    model_path: Option<String>,
    /// Instead of `model_path`: the name of a file in the model cache, which `kailash edge download-model` fills.
    #[schemars(transform = Role::Data)]
    cached_model: Option<String>,
    /// What the model does with a picture. Without it, the node takes and returns tensors.
    task: Option<Task>,
    /// The names of the classes, in their order. Defaults to those that an export of YOLO contains, or else to numbers.
    #[schemars(transform = Role::Data)]
    labels: Option<Vec<String>>,
    /// Instead of `labels`: the path of a file with one name in each line.
    #[schemars(transform = Role::ReadFile)]
    labels_path: Option<String>,
    /// The output that `classify` or YOLO reads, if the model has several. Defaults to the one whose name and shape fit.
    #[schemars(transform = Role::Data)]
    output: Option<String>,
    /// Minimum score of a result, from 0 to 1. Defaults to 0.25 for YOLO, 0.7 for other detectors, and 0 for classes.
    min_score: Option<f32>,
    /// Maximum overlap of two boxes of a class, from 0 to 1 (intersection over union). Of boxes that overlap more, only
    /// the best is returned. Defaults to 0.45 for YOLO, 0.3 for UltraFace, and 1 for DETR and final boxes.
    overlap: Option<f32>,
    /// Maximum number of results. Defaults to 5 classes or 300 boxes.
    top: Option<NonZeroUsize>,
    /// The width and height to scale the picture to, at most 4096, for a model that accepts any size. Defaults to 224
    /// for classes, 640 for YOLO, and a shorter side of 800 for DETR.
    size: Option<[u32; 2]>,
    /// What to subtract from red, green and blue, which range from 0 to 1. The default depends on the task.
    mean: Option<[f32; 3]>,
    /// What to divide red, green and blue by after that. The default depends on the task.
    std: Option<[f32; 3]>,
    /// The number of threads of each replica, at most 64. Defaults to 2.
    threads: Option<NonZeroUsize>,
}

ports! {
    inputs In {
        INPUT as Data: required(
            Kind::Any,
            "With a `task`, a frame: a JPEG or PNG file, or an array of pixels. Otherwise a tensor, as an array or \
             nested lists, or a map of tensors by the names of the model's inputs, or a list of such maps.",
        ).streaming(),
    }
    outputs Out {
        RESULT: new(
            Kind::Any,
            "With a `task`, a list of maps of `score`, `class` and `label`, best first. Those of a detector \
             also have the corners `x0`, `y0`, `x1` and `y1`, as fractions of the width and height. Otherwise \
             a map of arrays by the names of the model's outputs. For a single row, they lack the dimension of the batch.",
        ).streaming(),
        ANNOTATED: new(
            Kind::Any,
            "Only of a detector: a map of the frame `image` and its `boxes`, for DrawBoxes and CropImage.",
        ).streaming(),
    }
}

impl NodeType for OnnxModel {
    fn spec() -> Spec {
        Spec::new(
            "ONNXModel",
            "vision",
            "Runs an ONNX model: on tensors, or to classify a picture or detect objects.",
        )
        .ports(In)
        .ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.model_path.is_some() == self.cached_model.is_some() {
            reject(setup, "model_path", "set either `model_path` or `cached_model`");
        }
        if self.labels.is_some() && self.labels_path.is_some() {
            reject(setup, "labels", "set only one of `labels` and `labels_path`");
        }
        for name in ["labels", "labels_path", "output", "min_score", "overlap", "top", "size", "mean", "std"]
        {
            if self.task.is_none() && setup.config.get(name).is_some_and(|value| !value.is_null()) {
                reject(setup, name, format!("`{name}` needs a `task`"));
            }
        }
        check_share(setup, "min_score", self.min_score.unwrap_or_default());
        check_share(setup, "overlap", self.overlap.unwrap_or_default());
        self.mean.into_iter().flatten().for_each(|mean| check_share(setup, "mean", mean));
        if !self.std.iter().flatten().all(|std| *std > 0.0 && *std <= 1.0) {
            reject(setup, "std", "the numbers of `std` must be greater than 0 and at most 1");
        }
        if !self.size.iter().flatten().all(|side| (1..=MAX_INPUT_SIDE).contains(side)) {
            reject(setup, "size", format!("the sides of `size` must be from 1 to {MAX_INPUT_SIDE}"));
        }
        if self.threads.is_some_and(|threads| threads.get() > MAX_THREADS) {
            reject(setup, "threads", format!("`threads` must be at most {MAX_THREADS}"));
        }
        if self.output.is_some() && matches!(self.task, Some(Task::Detr | Task::UltraFace)) {
            reject(setup, "output", "this `task` finds its outputs by their names");
        }
        if matches!(self.task, None | Some(Task::Classify)) {
            setup.ports.outputs = Arc::from(&setup.ports.outputs[..1]);
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let place = if self.cached_model.is_some() { "cached_model" } else { "model_path" };
        let threads = self.threads.map_or(DEFAULT_THREADS, NonZeroUsize::get);
        let network = self.load(cx, threads).map_err(|error| error.at(place))?;
        report(&network.warnings, cx);
        let Some(task) = self.task else {
            let body = Body::compute(move |mut inputs: Inputs, _: &Context| {
                Ok(Outputs::one(tensors::run(&network, &inputs.value(In::INPUT)?)?).into())
            });
            return Ok(body.with_stream_adapter(StreamAdapter::PerItem));
        };
        let labels = self.class_labels(&network, cx)?;
        let config = self.task_config(task, &labels);
        let model = PictureModel::new(network, &config).map_err(|error| error.at(place))?;
        report(model.doubt.as_slice(), cx);

        let frames = codec::frames_of(cx.services);
        let body = Body::compute(move |mut inputs: Inputs, cx: &Context| {
            let frame = inputs.value(In::INPUT)?;
            let (picture, _memory) = picture::of_frame(&frames, &frame, cx)?;
            let _input = cx.reserve("the input of the model", model.input_bytes(&picture))?;

            if task == Task::Classify {
                let describe = |(class, score)| {
                    labels.add_to(Map::from_iter([("score".into(), Value::from(score))]), class)
                };
                return Ok(Outputs::one(
                    model.classify(&picture)?.into_iter().map(describe).collect::<Value>(),
                )
                .into());
            }
            let boxes: Value = model
                .detect(&picture)?
                .iter()
                .map(|found| labels.add_to(found.to_map(), found.class))
                .collect();
            Ok(Outputs::of_optional([
                (Out::RESULT, Some(boxes.clone())),
                (Out::ANNOTATED, Some(annotated(frame, boxes))),
            ])
            .into())
        });
        Ok(body.with_stream_adapter(StreamAdapter::PerItem))
    }
}

/// Logs `warnings` as the warnings of nodes are logged. No run exists yet that could count them.
fn report(warnings: &[Error], cx: &BuildContext<'_>) {
    for warning in warnings {
        tracing::warn!(target: "kailash::data", node = %cx.node, code = %warning.code(), hint = warning.hint(), "{warning}");
    }
}

/// Loads the model at `path`, whose weights may be in files beside it. Blocks.
pub(super) fn load_file(files: &FileAccess, path: &str, threads: usize) -> Result<Network> {
    let find_weights = |name: &str| files.readable(&Path::new(path).with_file_name(name).to_string_lossy());
    Network::load(&files.readable(path)?, &find_weights, threads)
}

impl OnnxModel {
    fn load(&self, cx: &BuildContext<'_>, threads: usize) -> Result<Network> {
        let Some(name) = &self.cached_model else {
            return load_file(&FileAccess::of(cx), self.model_path.as_deref().unwrap_or_default(), threads);
        };

        let cache = ModelCache::of(cx.services);
        let find = |name: &str| {
            cache.path(name)?.ok_or_else(|| {
                Error::missing("model_file.missing", format!("the model cache has no `{name}`")).with_hint(format!(
                    "run `kailash edge download-model REPOSITORY FILE --name {name}` with KAILASH_MODEL_CACHE__FOLDER={}",
                    cache.folder().display()
                ))
            })
        };
        Network::load(&find(name)?, &find, threads)
    }

    fn class_labels(&self, network: &Network, cx: &BuildContext<'_>) -> Result<ClassLabels> {
        if let Some(path) = &self.labels_path {
            let labels = FileAccess::of(cx).readable(path).and_then(|path| ClassLabels::read(&path));
            return labels.map_err(|error| error.at("labels_path"));
        }
        Ok(match &self.labels {
            Some(labels) => ClassLabels::new(labels.iter().map(String::as_str)),
            None if self.task == Some(Task::UltraFace) => ClassLabels::new(["face"]),
            None => ClassLabels::from_metadata(network.metadata("names").unwrap_or_default()),
        })
    }

    fn task_config(&self, task: Task, labels: &ClassLabels) -> TaskConfig<'_> {
        TaskConfig {
            task,
            size: self.size,
            mean: self.mean,
            std: self.std,
            min_score: self.min_score,
            overlap: self.overlap,
            top: self.top.map(NonZeroUsize::get),
            output: self.output.as_deref(),
            labels: labels.count(),
        }
    }
}
