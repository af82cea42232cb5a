//! Finds out, when a model loads, which of its outputs its task reads and how.

use kailash_core::{Error, Result};

use super::{
    errors::{model_error, task_error},
    network::Network,
    port::listed,
    task::Task,
    yolo::{YoloLayout, named_classes},
};

/// Parts of the names that exporters give to the scores of a classifier.
const SCORE_NAMES: [&str; 5] = ["logit", "prob", "score", "softmax", "predict"];

/// How a task reads a model, with the positions of the outputs.
#[derive(Clone, Copy)]
pub(super) enum PictureOutput {
    Classes { scores: usize },
    Yolo { boxes: usize, layout: YoloLayout },
    Detr { logits: usize, boxes: usize },
    UltraFace { scores: usize, boxes: usize },
}

/// The outputs of a model with their shapes for an input of `size`, and what the config says about them.
pub(super) struct OutputSurvey<'a> {
    pub(super) network: &'a Network,
    pub(super) shapes: Vec<Vec<usize>>,
    pub(super) size: [u32; 2],
    /// The output that the config names.
    pub(super) chosen: Option<&'a str>,
    /// The number of labels, or 0.
    pub(super) labels: usize,
}

impl OutputSurvey<'_> {
    /// Returns how `task` reads the model.
    ///
    /// # Errors
    /// Code `onnx.model` if the outputs do not fit the task or the labels.
    pub(super) fn read_for(&self, task: Task) -> Result<PictureOutput> {
        let (output, classes) = match task {
            Task::Classify => {
                let scores = self.scores()?;
                (PictureOutput::Classes { scores }, self.class_count(scores))
            }
            Task::YoloV5 | Task::YoloV8 => {
                let boxes = match self.chosen {
                    Some(name) => self.position(name)?,
                    None => self.shapes.iter().position(|shape| shape.len() == 3).unwrap_or(0),
                };
                let shape = self.shapes.get(boxes).ok_or_else(|| self.unfit("boxes"))?;
                let layout = YoloLayout::of(self.network, task, shape, &self.shapes, self.size)?;
                (PictureOutput::Yolo { boxes, layout }, layout.classes().or(named_classes(self.network)))
            }
            Task::Detr => {
                let [logits, boxes] = self.scores_and_boxes("logits", "pred_boxes")?;
                // The last score is that of "no object".
                (PictureOutput::Detr { logits, boxes }, Some(self.shapes[logits][2] - 1))
            }
            Task::UltraFace => {
                let [scores, boxes] = self.scores_and_boxes("scores", "boxes")?;
                (PictureOutput::UltraFace { scores, boxes }, Some(1))
            }
        };

        if let Some(classes) = classes.filter(|classes| self.labels > 0 && *classes != self.labels) {
            let message = format!("there are {} labels for the {classes} classes of the model", self.labels);
            return Err(model_error(message).with_hint(
                "list one name for each class, in their order; a surplus `background` shifts all names",
            ));
        }
        Ok(output)
    }

    fn position(&self, name: &str) -> Result<usize> {
        let outputs = &self.network.outputs;
        let position = outputs.iter().position(|output| output.name == name);
        position
            .ok_or_else(|| task_error(format!("the model has no output `{name}`, only {}", listed(outputs))))
    }

    /// Returns the number of scores in an output, if it is a single list of at least two.
    fn class_count(&self, output: usize) -> Option<usize> {
        let shape = &self.shapes[output];
        let mut long = shape.iter().copied().filter(|length| *length != 1);
        match (long.next(), long.next()) {
            (Some(count @ 2..), None) if self.network.outputs[output].is_float() => Some(count),
            _ => None,
        }
    }

    /// Returns the output of a classifier that has its scores. Others may hold its features.
    fn scores(&self) -> Result<usize> {
        let mut candidates: Vec<usize> = match self.chosen {
            Some(name) => vec![self.position(name)?],
            None => (0..self.shapes.len()).collect(),
        };
        candidates.retain(|output| self.class_count(*output).is_some());
        let Some(&first) = candidates.first() else {
            return Err(self.unfit("floats as [1, classes], with at least two classes"));
        };

        let fits_labels = |output: &&usize| self.class_count(**output) == Some(self.labels);
        let has_score_name = |output: &&usize| {
            let name = self.network.outputs[**output].name.to_lowercase();
            SCORE_NAMES.iter().any(|part| name.contains(part))
        };
        let likely = candidates.iter().find(|output| has_score_name(output) && fits_labels(output));
        let likely =
            likely.or(candidates.iter().find(fits_labels)).or(candidates.iter().find(has_score_name));
        if let Some(output) = likely {
            return Ok(*output);
        }

        if candidates.len() > 1 {
            let message = format!("several outputs may have the scores: {}", listed(&self.network.outputs));
            return Err(model_error(message).with_hint("name the one with the scores in `output`"));
        }
        Ok(first)
    }

    /// Returns the positions of two outputs that have a row for each box.
    fn scores_and_boxes(&self, scores: &str, boxes: &str) -> Result<[usize; 2]> {
        let positions = [self.position(scores)?, self.position(boxes)?];
        match positions.map(|output| &self.shapes[output][..]) {
            [[1, scored, classes], [1, found, 4]] if scored == found && *classes > 1 => Ok(positions),
            _ => {
                Err(self.unfit(&format!("`{scores}` as [1, boxes, classes] and `{boxes}` as [1, boxes, 4]")))
            }
        }
    }

    fn unfit(&self, wanted: &str) -> Error {
        let outputs = self.network.outputs.iter().zip(&self.shapes);
        let found: Vec<String> =
            outputs.map(|(output, shape)| format!("`{}` as {shape:?}", output.name)).collect();
        task_error(format!("the model's output is {}, where its task needs {wanted}", found.join(" and ")))
    }
}
