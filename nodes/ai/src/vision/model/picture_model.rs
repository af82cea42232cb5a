//! A model with the steps of its task.
//!
//! ```text
//! picture ──prepare──> tensor ──network──> outputs ──decode──> candidates ──suppress_overlaps──> boxes
//! ```

use image::RgbImage;
use kailash_core::{Array, Error, Result};

use super::{
    decode,
    errors::{doubt, model_error},
    network::Network,
    picture_input::PictureInput,
    picture_output::{OutputSurvey, PictureOutput},
    prepare::{PictureArea, prepare},
    task::{Task, TaskConfig, TaskSettings},
    tensors::into_array,
    yolo::YoloLayout,
};
use crate::vision::{
    detection::{Detection, suppress_overlaps},
    transform::resize_bytes,
};

/// The size of the picture that shows the shapes of DETR's outputs. Its usual size would take seconds.
const DETR_TRIAL_SIZE: [u32; 2] = [256, 256];

pub(in crate::vision) struct PictureModel {
    network: Network,
    settings: TaskSettings,
    input: PictureInput,
    output: PictureOutput,
    /// Set if the default colours may not fit the model. Its file cannot say.
    pub(super) doubt: Option<Error>,
}

impl PictureModel {
    /// Checks that `network` has the inputs and outputs of its task. Blocks.
    ///
    /// # Errors
    /// Code `onnx.model`.
    pub(in crate::vision) fn new(network: Network, config: &TaskConfig<'_>) -> Result<Self> {
        let input = PictureInput::of(&network.inputs)?;
        let doubt = check_input(input, config)?;

        let mut defaults = config.task.defaults();
        defaults.size = input.size;
        // Classifiers of Ultralytics take colours from 0 to 1, as its detectors do.
        if network.metadata("author") == Some("Ultralytics") && network.metadata("task") == Some("classify") {
            defaults.mean = [0.0; 3];
            defaults.std = [255.0; 3];
        }
        let mut settings = config.over(defaults);

        let usual = if config.task == Task::Detr { DETR_TRIAL_SIZE } else { config.task.input_size(1, 1) };
        let size = settings.size.unwrap_or(usual);
        let shapes = output_shapes(&network, input, size, &settings)?;
        let survey =
            OutputSurvey { network: &network, shapes, size, chosen: config.output, labels: config.labels };
        let output = survey.read_for(config.task)?;

        // Such a model has chosen among overlapping boxes already.
        if matches!(output, PictureOutput::Yolo { layout: YoloLayout::FinalBoxes, .. }) {
            settings.overlap = config.overlap.unwrap_or(1.0);
        }
        Ok(Self { network, settings, input, output, doubt })
    }

    /// Returns the best classes with their scores, best first. Blocks.
    pub(super) fn classify(&self, picture: &RgbImage) -> Result<Vec<(usize, f32)>> {
        let PictureOutput::Classes { scores } = self.output else {
            return Err(model_error("a detector has no classes"));
        };
        let (outputs, _) = self.run(picture)?;

        let scores = decode::class_scores(&outputs[scores])?.into_iter().enumerate();
        let mut classes: Vec<_> = scores.filter(|(_, score)| *score >= self.settings.min_score).collect();
        classes.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        classes.truncate(self.settings.top);
        Ok(classes)
    }

    /// Returns the objects in `picture`, best first. Blocks.
    pub(in crate::vision) fn detect(&self, picture: &RgbImage) -> Result<Vec<Detection>> {
        let TaskSettings { min_score, overlap, top, .. } = self.settings;
        let (outputs, area) = self.run(picture)?;

        let candidates = match self.output {
            PictureOutput::Yolo { boxes, layout } => layout.decode(&outputs[boxes], area, min_score)?,
            PictureOutput::Detr { logits, boxes } => {
                decode::detr(&outputs[logits], &outputs[boxes], min_score)?
            }
            PictureOutput::UltraFace { scores, boxes } => {
                decode::ultraface(&outputs[scores], &outputs[boxes], min_score)?
            }
            PictureOutput::Classes { .. } => return Err(model_error("a classifier finds no boxes")),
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
        let (picture, area) = prepare(picture, self.input_size(picture), self.settings.task)?;
        Ok((outputs_for(&self.network, self.input, &picture, &self.settings)?, area))
    }
}

/// Checks `config` against the way in which the model takes its picture. Returns what looks like a mistake.
fn check_input(input: PictureInput, config: &TaskConfig<'_>) -> Result<Option<Error>> {
    if let (Some(fixed), Some(wanted)) = (input.size, config.size)
        && fixed != wanted
    {
        return Err(
            model_error(format!("the model takes only the size {fixed:?}")).with_hint("remove `size`")
        );
    }

    let sets_normalisation = config.mean.is_some() || config.std.is_some();
    if input.takes_bytes && sets_normalisation {
        return Err(model_error("the model takes pixels of 8 bits, and normalises them by itself")
            .with_hint("remove `mean` and `std`"));
    }
    if input.has_channels_last && !input.takes_bytes && !sets_normalisation && config.task == Task::Classify {
        return Ok(Some(doubt(
            "the picture is normalised as for ImageNet in PyTorch, but the model has its channels last, as in Keras",
            "set `mean` and `std` as in its training: 0.5 each for colours from -1 to 1, or 0 and 0.00392 for 0 to 255",
        )));
    }
    Ok(None)
}

/// Returns the shape of each output for an input of `size`. Runs the model once unless it declares them all.
fn output_shapes(
    network: &Network,
    input: PictureInput,
    [width, height]: [u32; 2],
    settings: &TaskSettings,
) -> Result<Vec<Vec<usize>>> {
    if let Some(declared) = network.outputs.iter().map(|output| output.shape_for_one()).collect() {
        return Ok(declared);
    }

    let outputs = outputs_for(network, input, &RgbImage::new(width, height), settings).map_err(|error| {
        model_error(format!("with a picture of {width} x {height} pixels, {}", error.message()))
            .with_hint("set `size` to that of the model's training")
    })?;
    Ok(outputs.iter().map(|output| output.shape().to_vec()).collect())
}

fn outputs_for(
    network: &Network,
    input: PictureInput,
    picture: &RgbImage,
    settings: &TaskSettings,
) -> Result<Vec<Array>> {
    let tensors = input.tensors(&network.inputs, picture, settings)?;
    network.run(tensors)?.into_iter().map(into_array).collect()
}
