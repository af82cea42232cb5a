//! The operators that prepare the columns for a model: scalers, imputers and encoders.

use std::collections::HashMap;

use kailash_core::Result;

use super::{
    attributes::Attributes,
    table::{MlOperator, Table},
};
use crate::vision::model::{
    errors::{input_error, model_error},
    texts::TextCodes,
};

/// Returns the entry of `list` for `column`. A list of one applies to all columns.
fn for_column(list: &[f64], column: usize) -> Option<f64> {
    list.get(if list.len() == 1 { 0 } else { column }).copied()
}

/// Refuses an input whose columns do not match a `list` that has an entry for each.
fn check_fit(input: &Table, list: &[f64]) -> Result<()> {
    if list.len() > 1 { input.check_columns(list.len()) } else { Ok(()) }
}

/// Returns a key under which equal numbers are found, which includes both zeros and every NaN.
fn key_of(number: f64) -> u64 {
    if number.is_nan() { f64::NAN.to_bits() } else { (number + 0.0).to_bits() }
}

pub(super) struct Unchanged;

impl MlOperator for Unchanged {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        Ok(inputs)
    }
}

/// `ArrayFeatureExtractor`: takes those columns of its first input that the second names.
pub(super) struct ColumnPicker;

impl MlOperator for ColumnPicker {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let [input, columns] = &inputs[..] else {
            return Err(model_error("`ArrayFeatureExtractor` needs two inputs"));
        };
        let mut picked = input.map_rows(columns.numbers.len(), |row, picked| {
            for (place, column) in picked.iter_mut().zip(&columns.numbers) {
                let number = row.get(*column as usize).filter(|_| *column >= 0.0);
                *place = *number.ok_or_else(|| input_error(format!("a row has no column {column}")))?;
            }
            Ok(())
        })?;

        picked.is_integer = input.is_integer;
        if let [outer @ .., _] = &input.shape[..]
            && outer.len() > 1
        {
            picked.shape = [outer, &[columns.numbers.len()]].concat();
        }
        Ok(vec![picked])
    }
}

pub(super) struct Scaler {
    offsets: Vec<f64>,
    factors: Vec<f64>,
}

impl Scaler {
    pub(super) fn read(attributes: Attributes<'_>) -> Self {
        Self { offsets: attributes.floats("offset"), factors: attributes.floats("scale") }
    }
}

impl MlOperator for Scaler {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let mut table = Table::only(inputs)?;
        check_fit(&table, &self.offsets)?;
        check_fit(&table, &self.factors)?;

        for row in table.rows_mut() {
            for (column, number) in row.iter_mut().enumerate() {
                // A tree behind the scaler has learnt its thresholds on numbers that were rounded here.
                let centred = (*number - for_column(&self.offsets, column).unwrap_or(0.0)) as f32;
                *number = f64::from(centred) * for_column(&self.factors, column).unwrap_or(1.0);
            }
        }
        table.is_integer = false;
        Ok(vec![table])
    }
}

pub(super) struct Imputer {
    missing: u64,
    replacements: Vec<f64>,
}

impl Imputer {
    pub(super) fn read(attributes: Attributes<'_>) -> Self {
        let replacements = attributes.floats("imputed_value_floats");
        if !replacements.is_empty() {
            return Self {
                missing: key_of(attributes.float("replaced_value_float").unwrap_or(0.0)),
                replacements,
            };
        }

        let missing = key_of(attributes.integer("replaced_value_int64").unwrap_or(0) as f64);
        let replacements = attributes.integers("imputed_value_int64s").iter().map(|number| *number as f64);
        Self { missing, replacements: replacements.collect() }
    }
}

impl MlOperator for Imputer {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let mut table = Table::only(inputs)?;
        check_fit(&table, &self.replacements)?;

        for row in table.rows_mut() {
            for (column, number) in row.iter_mut().enumerate() {
                if key_of(*number) == self.missing {
                    *number = for_column(&self.replacements, column).unwrap_or(*number);
                }
            }
        }
        Ok(vec![table])
    }
}

pub(super) struct Binarizer {
    threshold: f64,
}

impl Binarizer {
    pub(super) fn read(attributes: Attributes<'_>) -> Self {
        Self { threshold: attributes.float("threshold").unwrap_or(0.0) }
    }
}

impl MlOperator for Binarizer {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let mut table = Table::only(inputs)?;
        for number in &mut table.numbers {
            *number = f64::from(*number > self.threshold);
        }
        Ok(vec![table])
    }
}

/// Divides each row by its norm.
pub(super) struct Normalizer {
    norm: fn(&[f64]) -> f64,
}

impl Normalizer {
    pub(super) fn read(attributes: Attributes<'_>) -> Result<Self> {
        let norm: fn(&[f64]) -> f64 = match attributes.text("norm").unwrap_or("MAX") {
            "MAX" => |row| row.iter().copied().fold(f64::NEG_INFINITY, f64::max),
            "L1" => |row| row.iter().map(|number| number.abs()).sum(),
            "L2" => |row| row.iter().map(|number| number * number).sum::<f64>().sqrt(),
            other => return Err(attributes.unsupported(&format!("the norm {other}"))),
        };
        Ok(Self { norm })
    }
}

impl MlOperator for Normalizer {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let mut table = Table::only(inputs)?;
        for row in table.rows_mut() {
            let norm = (self.norm)(row);
            if norm != 0.0 {
                row.iter_mut().for_each(|number| *number /= norm);
            }
        }
        table.is_integer = false;
        Ok(vec![table])
    }
}

pub(super) struct OneHotEncoder {
    /// The column of each category.
    columns: HashMap<u64, usize>,
    count: usize,
    /// Whether an unknown category is a row of zeros, and no error.
    allows_unknown: bool,
}

impl OneHotEncoder {
    pub(super) fn read(attributes: Attributes<'_>, texts: &mut TextCodes) -> Result<Self> {
        let categories = attributes.codes("cats_int64s", "cats_strings", texts)?;
        attributes.require(!categories.is_empty(), "categories")?;
        Ok(Self {
            count: categories.len(),
            columns: categories.into_iter().map(key_of).zip(0..).collect(),
            allows_unknown: attributes.integer("zeros") != Some(0),
        })
    }
}

impl MlOperator for OneHotEncoder {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let input = Table::only(inputs)?;
        let mut encoded = Table::zeros([&input.shape[..], &[self.count]].concat())?;
        for (number, row) in input.numbers.iter().zip(encoded.rows_mut()) {
            match self.columns.get(&key_of(number.trunc())) {
                Some(column) => row[*column] = 1.0,
                None if self.allows_unknown => {}
                None => {
                    return Err(input_error("the input has a category on which the model was not trained"));
                }
            }
        }
        Ok(vec![encoded])
    }
}

/// Looks each number up in a table.
pub(super) struct LabelEncoder {
    values: HashMap<u64, f64>,
    default: f64,
    is_integer: bool,
}

impl LabelEncoder {
    pub(super) fn read(attributes: Attributes<'_>, texts: &mut TextCodes) -> Result<Self> {
        let keys =
            [attributes.floats("keys_floats"), attributes.codes("keys_int64s", "keys_strings", texts)?]
                .concat();
        let floats = attributes.floats("values_floats");
        let is_integer = floats.is_empty();
        let values = [floats, attributes.codes("values_int64s", "values_strings", texts)?].concat();
        attributes.require(!keys.is_empty() && keys.len() == values.len(), "keys")?;

        let default = if !is_integer {
            attributes.float("default_float").unwrap_or(-0.0)
        } else if attributes.texts("values_strings").is_empty() {
            attributes.integer("default_int64").unwrap_or(-1) as f64
        } else {
            f64::from(texts.add(attributes.text("default_string").unwrap_or("_Unused")))
        };
        Ok(Self { values: keys.into_iter().map(key_of).zip(values).collect(), default, is_integer })
    }
}

impl MlOperator for LabelEncoder {
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>> {
        let mut table = Table::only(inputs)?;
        for number in &mut table.numbers {
            *number = self.values.get(&key_of(*number)).copied().unwrap_or(self.default);
        }
        table.is_integer = self.is_integer;
        Ok(vec![table])
    }
}
