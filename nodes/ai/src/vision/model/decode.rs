//! Reads classes and boxes from the outputs of a model.

use kailash_core::{Array, Error, Numbers, Result};

use super::errors::task_error;
use crate::vision::detection::Detection;

/// Returns the probability of each class.
pub(super) fn class_scores(output: &Array) -> Result<Vec<f32>> {
    let scores = match output.numbers() {
        Numbers::F32(scores) if output.shape().contains(&scores.len()) => scores,
        _ => return Err(layout_error(output, "[1, classes]")),
    };
    // The one logit of a binary classifier: a softmax would make it 1.
    if scores.len() < 2 {
        return Err(layout_error(output, "[1, classes], with at least two classes"));
    }
    let are_probabilities =
        scores.iter().all(|score| *score >= 0.0) && (scores.iter().sum::<f32>() - 1.0).abs() < 1e-3;
    Ok(if are_probabilities { scores.to_vec() } else { softmax(scores) })
}

/// Each query has a logit for each class and a last one for "no object", and a centre and size as fractions.
pub(super) fn detr(logits: &Array, boxes: &Array, min_score: f32) -> Result<Vec<Detection>> {
    let (logits, columns) = matrix(logits, "[1, queries, classes + 1]", |_, columns| columns > 1)?;
    let (boxes, _) = matrix(boxes, "[1, queries, 4]", |_, columns| columns == 4)?;
    let found =
        logits.chunks_exact(columns).zip(boxes.as_chunks::<4>().0).filter_map(|(logits, centre_and_size)| {
            let (class, score) = best(softmax(logits).into_iter().take(columns - 1), min_score)?;
            Some(Detection::new(class, score, corners(*centre_and_size)))
        });
    Ok(found.collect())
}

/// Each candidate has the probabilities of background and face, and its corners as fractions.
pub(super) fn ultraface(scores: &Array, boxes: &Array, min_score: f32) -> Result<Vec<Detection>> {
    let (scores, _) = matrix(scores, "[1, boxes, 2]", |_, columns| columns == 2)?;
    let (boxes, _) = matrix(boxes, "[1, boxes, 4]", |_, columns| columns == 4)?;
    let candidates = scores.as_chunks::<2>().0.iter().zip(boxes.as_chunks::<4>().0);
    let faces = candidates.filter(|([_, score], _)| *score >= min_score);
    Ok(faces.map(|([_, score], corners)| Detection::new(0, *score, *corners)).collect())
}

/// Returns the numbers and the columns of an output `[1, rows, columns]` whose rows and columns satisfy `fits`.
pub(super) fn matrix<'a>(
    output: &'a Array,
    layout: &str,
    fits: impl Fn(usize, usize) -> bool,
) -> Result<(&'a [f32], usize)> {
    match (output.numbers(), output.shape()) {
        (Numbers::F32(numbers), &[1, rows, columns]) if fits(rows, columns) => Ok((numbers, columns)),
        _ => Err(layout_error(output, layout)),
    }
}

fn layout_error(output: &Array, layout: &str) -> Error {
    let found = format!("{} {:?}", output.numbers().dtype(), output.shape());
    task_error(format!("an output of the model is {found}, where its task needs f32 {layout}"))
}

/// Returns the class with the best score, if that is at least `min_score`.
pub(super) fn best(scores: impl Iterator<Item = f32>, min_score: f32) -> Option<(usize, f32)> {
    scores.enumerate().filter(|(_, score)| *score >= min_score).max_by(|(_, a), (_, b)| a.total_cmp(b))
}

pub(super) fn corners([x, y, width, height]: [f32; 4]) -> [f32; 4] {
    [x - width / 2.0, y - height / 2.0, x + width / 2.0, y + height / 2.0]
}

fn softmax(logits: &[f32]) -> Vec<f32> {
    let max = logits.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let powers: Vec<f32> = logits.iter().map(|logit| (logit - max).exp()).collect();
    let sum: f32 = powers.iter().sum();
    powers.iter().map(|power| power / sum).collect()
}
