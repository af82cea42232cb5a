//! The layouts of YOLO's output. Which one a model has follows from its shapes and its metadata.
//!
//! ```text
//! YOLOv5        [1, boxes, 5 + classes + rest]   centre, size, probability of an object, scores
//! YOLOv8        [1, 4 + classes + rest, boxes]   centre, size, scores
//! final boxes   [1, boxes, 6 + rest]             corners, score, class
//! ```
//! The rest holds the key points of a pose, or the weights of a mask. Only the boxes are read.

use kailash_core::{Array, Error, Result};

use super::{
    decode::{best, corners, matrix},
    errors::{model_error, task_error},
    labels::ClassLabels,
    network::Network,
    prepare::PictureArea,
    task::Task,
};
use crate::vision::detection::Detection;

/// Probabilities may exceed 1 by rounding, as in a quantised model.
const MAX_SCORE: f32 = 1.01;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum YoloLayout {
    V5 { classes: usize },
    V8 { classes: usize },
    FinalBoxes,
}

impl YoloLayout {
    /// Returns the layout of the output of `shape`. `shapes` are those of all outputs, for an input of `size`.
    ///
    /// # Errors
    /// Code `onnx.model` if the output does not fit `task`, or contradicts the metadata.
    pub(super) fn of(
        network: &Network,
        task: Task,
        shape: &[usize],
        shapes: &[Vec<usize>],
        size: [u32; 2],
    ) -> Result<Self> {
        let kind = network.metadata("task").unwrap_or("detect");
        if !matches!(kind, "detect" | "pose" | "segment") {
            return Err(task_error(format!(
                "the metadata of the model says that its task is `{kind}`, not upright boxes"
            )));
        }
        let unfit = |wanted: &str| {
            task_error(format!("the output of the model is {shape:?}, where its task needs {wanted}"))
        };
        let wanted = if task == Task::YoloV5 { "[1, boxes, 5 + classes]" } else { "[1, 4 + classes, boxes]" };
        let &[1, rows, columns] = shape else { return Err(unfit(wanted)) };

        let rest = key_point_numbers(network)? + mask_weights(shapes);
        let named = named_classes(network).unwrap_or(0);
        // The rows of YOLOv5 for one class are as long, and only their number tells them apart.
        let may_be_one_class = named <= 1 && task == Task::YoloV5 && is_grid_count(rows, size);
        let may_be_columns = task == Task::YoloV8 && is_grid_count(columns, size);
        if columns == 6 + rest && (says_final_boxes(network) || !may_be_one_class && !may_be_columns) {
            return Ok(Self::FinalBoxes);
        }

        // A detector proposes more boxes than it has numbers for each, unless its input is tiny.
        let layout = match task {
            Task::YoloV5 if columns > 5 + rest && (rows > columns || is_grid_count(rows, size)) => {
                Self::V5 { classes: columns - 5 - rest }
            }
            Task::YoloV8 if rows > 4 + rest && (columns > rows || may_be_columns) => {
                Self::V8 { classes: rows - 4 - rest }
            }
            _ => return Err(unfit(wanted)),
        };
        match layout.classes() {
            Some(classes) if named > 0 && classes != named => Err(task_error(format!(
                "the output {shape:?} would have {classes} classes, and the model names {named}"
            ))),
            _ => Ok(layout),
        }
    }

    /// Returns the number of classes, if the layout tells it.
    pub(super) fn classes(self) -> Option<usize> {
        match self {
            Self::V5 { classes } | Self::V8 { classes } => Some(classes),
            Self::FinalBoxes => None,
        }
    }

    /// Returns the boxes in `output` that have at least `min_score`.
    pub(super) fn decode(self, output: &Array, area: PictureArea, min_score: f32) -> Result<Vec<Detection>> {
        let mut found = Vec::new();
        let mut add = |(class, score): (usize, f32), corners: [f32; 4]| {
            found.push(Detection::candidate(class, score, area.to_fractions(corners)));
        };

        match self {
            Self::V5 { classes } => {
                let (numbers, columns) =
                    matrix(output, "[1, boxes, 5 + classes]", |_, columns| columns >= 5 + classes)?;
                for row in numbers.chunks_exact(columns) {
                    if let Some(best) =
                        best(row[5..5 + classes].iter().map(|score| score * row[4]), min_score)
                    {
                        add(best, corners([row[0], row[1], row[2], row[3]]));
                    }
                }
            }
            Self::V8 { classes } => {
                let (numbers, columns) =
                    matrix(output, "[1, 4 + classes, boxes]", |rows, _| rows >= 4 + classes)?;
                for column in 0..columns {
                    let number = |row: usize| numbers[row * columns + column];
                    if let Some(best) = best((4..4 + classes).map(number), min_score) {
                        add(best, corners([0, 1, 2, 3].map(number)));
                    }
                }
            }
            Self::FinalBoxes => {
                let (numbers, columns) = matrix(output, "[1, boxes, 6]", |_, columns| columns >= 6)?;
                // Rows of zeros fill the places of the boxes that the model has not found.
                for row in numbers.chunks_exact(columns).filter(|row| row[4] >= min_score && row[4] > 0.0) {
                    if row[5] < 0.0 || row[5].fract() != 0.0 {
                        return Err(misread("class", row[5]));
                    }
                    add((row[5] as usize, row[4]), [row[0], row[1], row[2], row[3]]);
                }
            }
        }

        match found.iter().find(|found| found.score > MAX_SCORE) {
            Some(found) => Err(misread("score", found.score)),
            None => Ok(found),
        }
    }
}

/// Returns the number of classes that the metadata names, if it names any.
pub(super) fn named_classes(network: &Network) -> Option<usize> {
    Some(ClassLabels::from_metadata(network.metadata("names")?).count()).filter(|count| *count > 0)
}

fn misread(what: &str, number: f32) -> Error {
    model_error(format!("the model gives {number} as the {what} of a box, so its output has another layout"))
        .with_hint(
            "choose the `task` that fits the model; a model for poses needs the metadata of its export",
        )
}

/// Returns whether an export of Ultralytics says that the model selects its boxes by itself.
fn says_final_boxes(network: &Network) -> bool {
    network.metadata("end2end") == Some("True")
        || network.metadata("args").is_some_and(|arguments| arguments.contains("'nms': True"))
}

/// Returns how many numbers of each box are key points. The metadata has their shape, such as `[17, 3]`.
fn key_point_numbers(network: &Network) -> Result<usize> {
    let Some(text) = network.metadata("kpt_shape") else { return Ok(0) };
    match serde_json::from_str::<[u16; 2]>(&text.replace('(', "[").replace(')', "]")) {
        Ok([points, numbers]) => Ok(usize::from(points) * usize::from(numbers)),
        Err(_) => Err(model_error(format!("the model has the invalid `kpt_shape` {text}"))),
    }
}

/// Returns how many numbers of each box weigh the prototypes of masks, which are a second output.
fn mask_weights(shapes: &[Vec<usize>]) -> usize {
    match shapes {
        [_, prototypes] | [prototypes, _] if prototypes.len() == 4 => prototypes[1],
        _ => 0,
    }
}

/// Returns whether a model that looks at grids of the usual strides proposes `count` boxes for an input of `size`.
fn is_grid_count(count: usize, [width, height]: [u32; 2]) -> bool {
    const STRIDES: [&[u32]; 4] = [&[8, 16, 32], &[8, 16, 32, 64], &[4, 8, 16, 32], &[16, 32]];
    /// YOLOv5 has three anchors in each cell.
    const BOXES_PER_CELL: [u32; 2] = [1, 3];

    STRIDES.iter().any(|strides| {
        let cells: u32 =
            strides.iter().map(|stride| width.div_ceil(*stride) * height.div_ceil(*stride)).sum();
        BOXES_PER_CELL.iter().any(|boxes| (boxes * cells) as usize == count)
    })
}
