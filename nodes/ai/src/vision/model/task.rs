//! The tasks of `ONNXModel`, each with the settings that its models were trained with.

use schemars::JsonSchema;
use serde::Deserialize;

const IMAGENET_MEAN: [f32; 3] = [123.675, 116.28, 103.53];
const IMAGENET_STD: [f32; 3] = [58.395, 57.12, 57.375];

/// The steps before and after a model that takes a picture.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(in crate::vision) enum Task {
    /// A classifier with one output of logits or probabilities. It sees the centre of the picture, normalised as for
    /// ImageNet.
    Classify,
    /// A detector with the output `[1, boxes, 5 + classes]`, as YOLOv5 has, or with final boxes. It sees the picture in
    /// a letterbox.
    YoloV5,
    /// A detector with the output `[1, 4 + classes, boxes]`, as YOLOv8 and YOLO11 have, or with final boxes. It sees
    /// the picture in a letterbox. Of a model for poses or masks, it gives the boxes.
    YoloV8,
    /// A DETR detector with the outputs `logits` and `pred_boxes`. The picture is normalised as for ImageNet.
    Detr,
    /// The face detector UltraFace, with the outputs `scores` and `boxes`.
    UltraFace,
}

/// How a picture is prepared for a model, and which results count.
#[derive(Clone, Copy, Debug)]
pub(super) struct TaskSettings {
    pub(super) task: Task,
    /// The width and height of the input, for a model that accepts any.
    pub(super) size: Option<[u32; 2]>,
    /// Each colour, from 0 to 255, becomes `(colour - mean) / std`.
    pub(super) mean: [f32; 3],
    pub(super) std: [f32; 3],
    pub(super) min_score: f32,
    pub(super) overlap: f32,
    /// The maximum number of results.
    pub(super) top: usize,
}

/// What the config of a node says about its task.
pub(in crate::vision) struct TaskConfig<'c> {
    pub(in crate::vision) task: Task,
    pub(in crate::vision) size: Option<[u32; 2]>,
    /// For colours from 0 to 1, as is `std`.
    pub(in crate::vision) mean: Option<[f32; 3]>,
    pub(in crate::vision) std: Option<[f32; 3]>,
    pub(in crate::vision) min_score: Option<f32>,
    pub(in crate::vision) overlap: Option<f32>,
    pub(in crate::vision) top: Option<usize>,
    /// The name of the output to read.
    pub(in crate::vision) output: Option<&'c str>,
    /// The number of labels, or 0.
    pub(in crate::vision) labels: usize,
}

impl TaskConfig<'_> {
    pub(in crate::vision) fn of(task: Task) -> Self {
        Self {
            task,
            size: None,
            mean: None,
            std: None,
            min_score: None,
            overlap: None,
            top: None,
            output: None,
            labels: 0,
        }
    }

    /// Returns `defaults` with what the config sets.
    pub(super) fn over(&self, defaults: TaskSettings) -> TaskSettings {
        let in_levels = |shares: [f32; 3]| shares.map(|share| share * 255.0);
        TaskSettings {
            task: self.task,
            size: self.size.or(defaults.size),
            mean: self.mean.map_or(defaults.mean, in_levels),
            std: self.std.map_or(defaults.std, in_levels),
            min_score: self.min_score.unwrap_or(defaults.min_score),
            overlap: self.overlap.unwrap_or(defaults.overlap),
            top: self.top.unwrap_or(defaults.top),
        }
    }
}

impl Task {
    pub(super) fn defaults(self) -> TaskSettings {
        let (mean, std, min_score, overlap, top) = match self {
            Self::Classify => (IMAGENET_MEAN, IMAGENET_STD, 0.0, 1.0, 5),
            Self::YoloV5 | Self::YoloV8 => ([0.0; 3], [255.0; 3], 0.25, 0.45, 300),
            Self::Detr => (IMAGENET_MEAN, IMAGENET_STD, 0.7, 1.0, 300),
            Self::UltraFace => ([127.0; 3], [128.0; 3], 0.7, 0.3, 300),
        };
        TaskSettings { task: self, size: None, mean, std, min_score, overlap, top }
    }

    /// Returns the size of the input for a picture of `width` x `height`, if neither the model nor the config fixes it.
    pub(super) fn input_size(self, width: u32, height: u32) -> [u32; 2] {
        match self {
            Self::Classify => [224, 224],
            Self::YoloV5 | Self::YoloV8 => [640, 640],
            Self::UltraFace => [320, 240],
            Self::Detr => {
                let scale =
                    f64::min(800.0 / f64::from(width.min(height)), 1333.0 / f64::from(width.max(height)));
                [width, height].map(|length| ((f64::from(length) * scale).round() as u32).max(1))
            }
        }
    }
}
