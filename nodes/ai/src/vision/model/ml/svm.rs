//! Support vector machines.

use std::ops::Range;

use kailash_core::Result;

use super::{
    attributes::Attributes,
    scores::{Classes, Transform},
    table::{MlOperator, Table, dot},
};
use crate::vision::model::texts::TextCodes;

#[derive(Clone, Copy)]
enum Kernel {
    Linear,
    Polynomial,
    Radial,
    Sigmoid,
}

struct SupportVectors {
    /// One vector after the other.
    numbers: Vec<f64>,
    columns: usize,
    kernel: Kernel,
    /// The parameters gamma, coef0 and degree of the kernel.
    parameters: [f64; 3],
}

impl SupportVectors {
    fn read(attributes: Attributes<'_>, count: usize) -> Result<Self> {
        let numbers = attributes.floats("support_vectors");
        attributes.require(!numbers.is_empty() && numbers.len().is_multiple_of(count), "support vectors")?;

        let kernel = match attributes.text("kernel_type").unwrap_or("LINEAR") {
            "LINEAR" => Kernel::Linear,
            "POLY" => Kernel::Polynomial,
            "RBF" => Kernel::Radial,
            "SIGMOID" => Kernel::Sigmoid,
            other => return Err(attributes.unsupported(&format!("the kernel {other}"))),
        };
        let parameters =
            attributes.floats("kernel_params").try_into().map_err(|_| attributes.invalid("parameters"))?;
        Ok(Self { columns: numbers.len() / count, numbers, kernel, parameters })
    }

    /// Returns the kernel of `row` with each vector.
    fn similarities(&self, row: &[f64]) -> Vec<f64> {
        let [gamma, offset, degree] = self.parameters;
        let similarity = |vector: &[f64]| match self.kernel {
            Kernel::Linear => dot(row, vector),
            Kernel::Polynomial => (gamma * dot(row, vector) + offset).powf(degree),
            Kernel::Sigmoid => (gamma * dot(row, vector) + offset).tanh(),
            Kernel::Radial => {
                (-gamma * row.iter().zip(vector).map(|(a, b)| (a - b).powi(2)).sum::<f64>()).exp()
            }
        };
        self.numbers.chunks_exact(self.columns).map(similarity).collect()
    }
}

pub(super) struct SvmRegressor {
    vectors: SupportVectors,
    coefficients: Vec<f64>,
    intercept: f64,
    /// Whether the result is 1 for a usual row, and -1 for an outlier.
    is_one_class: bool,
    transform: Transform,
}

impl SvmRegressor {
    pub(super) fn read(attributes: Attributes<'_>) -> Result<Self> {
        let coefficients = attributes.floats("coefficients");
        Ok(Self {
            vectors: SupportVectors::read(attributes, coefficients.len())?,
            coefficients,
            intercept: attributes.floats("rho").first().copied().unwrap_or(0.0),
            is_one_class: attributes.integer("one_class") == Some(1),
            transform: Transform::read(attributes)?,
        })
    }
}

impl MlOperator for SvmRegressor {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let input = Table::only(inputs)?;
        input.check_columns(self.vectors.columns)?;

        let scores = input.map_rows(1, |row, result| {
            result[0] = dot(&self.coefficients, &self.vectors.similarities(row)) + self.intercept;
            if self.is_one_class {
                result[0] = if result[0] > 0.0 { 1.0 } else { -1.0 };
            }
            Ok(())
        })?;
        Ok(vec![self.transform.apply(scores)])
    }
}

/// Decides between each pair of classes. The class that wins most pairs is the result.
pub(super) struct SvmClassifier {
    vectors: SupportVectors,
    /// The vectors of each class.
    ranges: Vec<Range<usize>>,
    /// A row for each class but one. A vector has its weight against each other class in there.
    coefficients: Vec<Vec<f64>>,
    /// The two classes of each decision, and its intercept.
    pairs: Vec<([usize; 2], f64)>,
    classes: Classes,
}

impl SvmClassifier {
    pub(super) fn read(attributes: Attributes<'_>, texts: &mut TextCodes) -> Result<Self> {
        if !attributes.floats("prob_a").is_empty() {
            return Err(attributes.unsupported("probabilities"));
        }
        let classes = Classes::read(attributes, "classlabels_ints", texts)?;
        let others = classes.count() - 1;

        let mut ranges = Vec::new();
        let mut count = 0;
        for own in attributes.integers("vectors_per_class") {
            let own = u32::try_from(*own).map_err(|_| attributes.invalid("support vectors"))? as usize;
            ranges.push(count..count + own);
            count += own;
        }
        let vectors = SupportVectors::read(attributes, count)?;

        let coefficients = attributes.floats("coefficients");
        let intercepts = attributes.floats("rho");
        attributes.require(others > 0 && ranges.len() == classes.count(), "classes")?;
        attributes.require(coefficients.len() == others * count, "coefficients")?;
        attributes.require(intercepts.len() == classes.count() * others / 2, "intercepts")?;

        let pairs = (0..others).flat_map(|first| (first + 1..=others).map(move |second| [first, second]));
        let coefficients = coefficients.chunks_exact(count).map(<[f64]>::to_vec).collect();
        Ok(Self { vectors, ranges, coefficients, pairs: pairs.zip(intercepts).collect(), classes })
    }

    /// Returns a score for each pair that is positive if its first class wins.
    fn decisions(&self, input: &Table) -> Result<Table> {
        input.check_columns(self.vectors.columns)?;
        input.map_rows(self.pairs.len(), |row, decisions| {
            let similarities = self.vectors.similarities(row);
            let support = |class: usize, against: usize| {
                let range = self.ranges[class].clone();
                dot(&self.coefficients[against][range.clone()], &similarities[range])
            };
            for (decision, ([first, second], intercept)) in decisions.iter_mut().zip(&self.pairs) {
                *decision = support(*first, second - 1) + support(*second, *first) + intercept;
            }
            Ok(())
        })
    }
}

impl MlOperator for SvmClassifier {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let mut decisions = self.decisions(&Table::only(inputs)?)?;
        let wins = decisions.map_rows(self.classes.count(), |decisions, wins| {
            for (decision, ([first, second], _)) in decisions.iter().zip(&self.pairs) {
                wins[if *decision > 0.0 { *first } else { *second }] += 1.0;
            }
            Ok(())
        })?;

        // With two classes, onnxruntime gives the one decision in both signs.
        if self.pairs.len() == 1 {
            decisions = decisions.map_rows(2, |decision, both| {
                both.copy_from_slice(&[-decision[0], decision[0]]);
                Ok(())
            })?;
        }
        Ok(vec![self.classes.best(&wins), self.classes.transform.apply(decisions)])
    }
}
