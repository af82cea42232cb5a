//! A model with the steps of its task.
//!
//! ```text
//! picture ──prepare──> tensor ──network──> outputs ──decode──> candidates ──suppress_overlaps──> boxes
//! ```

use image::RgbImage;
use kailash_core::{Array, Result};
use rten::{DataType, Dimension, NodeInfo, ValueType};

use super::{
    MAX_INPUT_SIDE, decode,
    network::{Network, input_error, model_error},
    prepare::{PictureArea, prepare},
    task::{Task, TaskSettings},
};
use crate::vision::{
    detection::{Detection, suppress_overlaps},
    transform::resize_bytes,
};

/// The second input of some exports of DETR: ones where the picture is not padded, which is everywhere.
const MASK_INPUT: &str = "pixel_mask";

pub(in crate::vision) struct PictureModel {
    network: Network,
    settings: TaskSettings,
    /// The indices of the outputs that the task reads.
    outputs: Vec<usize>,
}

impl PictureModel {
    /// Checks that `network` has the inputs and outputs of its task.
    ///
    /// # Errors
    /// Code `onnx.model`.
    pub(in crate::vision) fn new(network: Network, mut settings: TaskSettings) -> Result<Self> {
        let inputs = network.inputs();
        let mut pictures = inputs.iter().filter(|input| input.name() != Some(MASK_INPUT));
        let (Some(input), None) = (pictures.next(), pictures.next()) else {
            return Err(model_error("a model with a `task` must have one input, the picture"));
        };
        if let Some(size) = fixed_size(input)?
            && *settings.size.get_or_insert(size) != size
        {
            return Err(
                model_error(format!("the model takes only the size {size:?}")).with_hint("remove `size`")
            );
        }
        let names = network.output_names();
        let position = |wanted: &&str| {
            names.iter().position(|name| name == wanted).ok_or_else(|| {
                model_error(format!("the model has no output `{wanted}`, only {names:?}"))
                    .with_hint("choose the `task` that fits the model")
            })
        };
        let outputs = match settings.task.output_names() {
            [] if names.is_empty() => return Err(model_error("the model has no output")),
            [] => vec![0],
            wanted => wanted.iter().map(position).collect::<Result<_>>()?,
        };
        Ok(Self { network, settings, outputs })
    }

    /// Returns the best classes with their scores, best first. Blocks.
    pub(super) fn classify(&self, picture: &RgbImage) -> Result<Vec<(usize, f32)>> {
        let (outputs, _) = self.run(picture)?;
        let scores = decode::class_scores(&outputs[self.outputs[0]])?.into_iter().enumerate();
        let mut classes: Vec<_> = scores.filter(|(_, score)| *score >= self.settings.min_score).collect();
        classes.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        classes.truncate(self.settings.top);
        Ok(classes)
    }

    /// Returns the objects in `picture`, best first. Blocks.
    pub(in crate::vision) fn detect(&self, picture: &RgbImage) -> Result<Vec<Detection>> {
        let TaskSettings { task, min_score, overlap, top, .. } = self.settings;
        let (outputs, area) = self.run(picture)?;
        let output = |index: usize| &outputs[self.outputs[index]];
        let candidates = match task {
            Task::YoloV5 => decode::yolo_v5(output(0), area, min_score)?,
            Task::YoloV8 => decode::yolo_v8(output(0), area, min_score)?,
            Task::Detr => decode::detr(output(0), output(1), min_score)?,
            Task::UltraFace => decode::ultraface(output(0), output(1), min_score)?,
            Task::Classify => return Err(model_error("a classifier finds no boxes")),
        };
        Ok(suppress_overlaps(candidates, overlap, top))
    }

    /// Returns the memory for turning `picture` into the input. What the network needs within is not known before it runs.
    pub(in crate::vision) fn input_bytes(&self, picture: &RgbImage) -> u64 {
        /// Three planes and a mask of four bytes each, and the scaled picture with its letterbox.
        const BYTES_PER_PIXEL: u64 = 4 * 4 + 2 * 3;

        let [width, height] = self.input_size(picture);
        let scaler = match self.settings.task {
            Task::Classify | Task::Detr => resize_bytes(picture, width, height),
            Task::UltraFace | Task::YoloV5 | Task::YoloV8 => 0,
        };
        scaler + BYTES_PER_PIXEL * u64::from(width) * u64::from(height)
    }

    fn input_size(&self, picture: &RgbImage) -> [u32; 2] {
        self.settings.size.unwrap_or_else(|| self.settings.task.input_size(picture.width(), picture.height()))
    }

    fn run(&self, picture: &RgbImage) -> Result<(Vec<Array>, PictureArea)> {
        let size = self.input_size(picture);
        let (mut planes, area) = prepare(picture, size, &self.settings)?;
        let [width, height] = size.map(|side| side as usize);
        let mut tensors = Vec::new();
        for input in self.network.inputs() {
            tensors.push(if input.name() == Some(MASK_INPUT) {
                let fixed = fixed_dimensions(&input).unwrap_or_default();
                let side = |index: usize| {
                    fixed.get(index).copied().flatten().filter(|side| *side <= MAX_INPUT_SIDE as usize)
                };
                let shape = [1, side(1).unwrap_or(height), side(2).unwrap_or(width)];
                rten::Value::from_shape(shape, vec![1_i32; shape[1] * shape[2]]).map_err(input_error)?
            } else {
                rten::Value::from_shape([1, 3, height, width], std::mem::take(&mut planes))
                    .map_err(input_error)?
            });
        }
        Ok((self.network.run(tensors)?, area))
    }
}

/// Returns the width and height of the picture that `input` takes, or `None` if they can vary.
fn fixed_size(input: &NodeInfo<'_>) -> Result<Option<[u32; 2]>> {
    let is_float = input.dtype().is_none_or(|dtype| dtype == ValueType::Tensor(DataType::Float));
    let shape = fixed_dimensions(input).unwrap_or_else(|| vec![None; 4]);
    let (true, &[None | Some(1), None | Some(3), height, width]) = (is_float, shape.as_slice()) else {
        return Err(model_error("a model with a `task` must take f32 with the shape [1, 3, height, width]"));
    };
    let Some(size) = width.zip(height).map(<[usize; 2]>::from) else { return Ok(None) };
    if !size.iter().all(|side| (1..=MAX_INPUT_SIDE as usize).contains(side)) {
        return Err(model_error(format!("the sides of a model's input must be from 1 to {MAX_INPUT_SIDE}")));
    }
    Ok(Some(size.map(|side| side as u32)))
}

/// Returns the declared shape of `input`, with `None` for a dimension of any length.
fn fixed_dimensions(input: &NodeInfo<'_>) -> Option<Vec<Option<usize>>> {
    let length = |dimension| match dimension {
        Dimension::Fixed(length) => Some(length),
        Dimension::Symbolic(_) => None,
    };
    Some(input.shape()?.into_iter().map(length).collect())
}
