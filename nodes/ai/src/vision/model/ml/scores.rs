//! Turns the raw scores of a model into its outputs.

use kailash_core::Result;

use super::{attributes::Attributes, table::Table};
use crate::vision::model::texts::TextCodes;

/// The attribute `post_transform`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Transform {
    None,
    Logistic,
    Softmax,
}

impl Transform {
    pub(super) fn read(attributes: Attributes<'_>) -> Result<Self> {
        match attributes.text("post_transform").unwrap_or("NONE") {
            "NONE" => Ok(Self::None),
            "LOGISTIC" => Ok(Self::Logistic),
            "SOFTMAX" => Ok(Self::Softmax),
            other => Err(attributes.unsupported(&format!("the transform {other}"))),
        }
    }

    pub(super) fn apply(self, mut scores: Table) -> Table {
        for row in scores.rows_mut() {
            match self {
                Self::None => {}
                Self::Logistic => row.iter_mut().for_each(|score| *score = 1.0 / (1.0 + (-*score).exp())),
                Self::Softmax => softmax(row),
            }
        }
        scores
    }
}

fn softmax(row: &mut [f64]) {
    let max = row.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    row.iter_mut().for_each(|score| *score = (*score - max).exp());

    let sum: f64 = row.iter().sum();
    row.iter_mut().for_each(|score| *score /= sum);
}

/// The classes of a classifier, as numbers or as the codes of their names.
pub(super) struct Classes {
    labels: Vec<f64>,
    pub(super) transform: Transform,
}

impl Classes {
    /// `numbered` names the attribute with the numbers of the classes, which differs between operators.
    pub(super) fn read(attributes: Attributes<'_>, numbered: &str, texts: &mut TextCodes) -> Result<Self> {
        let labels = attributes.codes(numbered, "classlabels_strings", texts)?;
        attributes.require(!labels.is_empty(), "classes")?;
        Ok(Self { labels, transform: Transform::read(attributes)? })
    }

    pub(super) fn count(&self) -> usize {
        self.labels.len()
    }

    /// Returns the outputs of a classifier: the best class of each row, and its transformed scores.
    pub(super) fn outputs(&self, scores: Table) -> Vec<Table> {
        vec![self.best(&scores), self.transform.apply(scores)]
    }

    /// Returns the label with the highest score in each row, and the first of those in a tie.
    pub(super) fn best(&self, scores: &Table) -> Table {
        let mut labels = Vec::new();
        for row in scores.rows() {
            let mut best = 0;
            for (class, score) in row.iter().enumerate() {
                // The weights have 32 bits, so a smaller difference is a tie.
                if *score as f32 > row[best] as f32 {
                    best = class;
                }
            }
            labels.push(self.labels[best]);
        }
        Table { shape: vec![labels.len()], numbers: labels, is_integer: true }
    }
}
