//! Linear models.

use kailash_core::Result;

use super::{
    attributes::Attributes,
    scores::{Classes, Transform},
    table::{MlOperator, Table, dot},
};
use crate::vision::model::texts::TextCodes;

/// One weighted sum of a row for each target.
struct WeightedSums {
    /// The weights of the first target, then those of the second, and so on.
    coefficients: Vec<f64>,
    /// One for each target, or none.
    intercepts: Vec<f64>,
    targets: usize,
}

impl WeightedSums {
    fn read(attributes: Attributes<'_>, targets: usize) -> Result<Self> {
        let coefficients = attributes.floats("coefficients");
        let intercepts = attributes.floats("intercepts");
        attributes.require(
            !coefficients.is_empty() && coefficients.len().is_multiple_of(targets),
            "coefficients",
        )?;
        attributes.require([0, targets].contains(&intercepts.len()), "intercepts")?;
        Ok(Self { coefficients, intercepts, targets })
    }

    fn of(&self, input: &Table) -> Result<Table> {
        input.check_columns(self.coefficients.len() / self.targets)?;
        input.map_rows(self.targets, |row, sums| {
            for (target, weights) in self.coefficients.chunks_exact(row.len()).enumerate() {
                sums[target] = dot(row, weights) + self.intercepts.get(target).unwrap_or(&0.0);
            }
            Ok(())
        })
    }
}

pub(super) struct LinearRegressor {
    sums: WeightedSums,
    transform: Transform,
}

impl LinearRegressor {
    pub(super) fn read(attributes: Attributes<'_>) -> Result<Self> {
        let targets = usize::try_from(attributes.integer("targets").unwrap_or(1)).unwrap_or(0);
        Ok(Self { sums: WeightedSums::read(attributes, targets)?, transform: Transform::read(attributes)? })
    }
}

impl MlOperator for LinearRegressor {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        Ok(vec![self.transform.apply(self.sums.of(&Table::only(inputs)?)?)])
    }
}

pub(super) struct LinearClassifier {
    sums: WeightedSums,
    classes: Classes,
}

impl LinearClassifier {
    pub(super) fn read(attributes: Attributes<'_>, texts: &mut TextCodes) -> Result<Self> {
        let classes = Classes::read(attributes, "classlabels_ints", texts)?;
        Ok(Self { sums: WeightedSums::read(attributes, classes.count())?, classes })
    }
}

impl MlOperator for LinearClassifier {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        Ok(self.classes.outputs(self.sums.of(&Table::only(inputs)?)?))
    }
}
