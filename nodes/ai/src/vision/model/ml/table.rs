//! The tensors on which the operators work.

use kailash_core::Result;
use rten_tensor::prelude::*;

use crate::vision::model::{
    errors::{input_error, model_error},
    integers::too_long,
};

/// The most numbers in the result of an operator. A model's file can demand any number of columns.
const MAX_NUMBERS: usize = 1 << 26;

pub(in crate::vision::model) trait MlOperator: Send + Sync {
    /// Returns the outputs in the order of the operator's definition.
    fn run(&self, inputs: Vec<Table>) -> Result<Vec<Table>>;
}

/// A tensor whose last dimension is its columns. A float of 64 bits holds every number of the engine exactly.
pub(in crate::vision::model) struct Table {
    pub(super) shape: Vec<usize>,
    pub(super) numbers: Vec<f64>,
    pub(super) is_integer: bool,
}

impl Table {
    pub(in crate::vision::model) fn of(tensor: &rten::Value) -> Result<Self> {
        let (numbers, is_integer) = match tensor {
            rten::Value::FloatTensor(tensor) => (tensor.iter().copied().map(f64::from).collect(), false),
            rten::Value::Int32Tensor(tensor) => (tensor.iter().copied().map(f64::from).collect(), true),
            _ => return Err(model_error("an operator of ai.onnx.ml gets numbers of 8 bits")),
        };
        Ok(Self { shape: tensor.shape().to_vec(), numbers, is_integer })
    }

    pub(in crate::vision::model) fn into_tensor(self) -> Result<rten::Value> {
        let Self { shape, numbers, is_integer } = self;
        if is_integer {
            let narrow =
                |number: f64| i32::try_from(number as i64).map_err(|_| too_long(&number.to_string()));
            let integers = numbers.into_iter().map(narrow).collect::<Result<Vec<_>>>()?;
            return rten::Value::from_shape(shape, integers).map_err(model_error);
        }

        let floats: Vec<f32> = numbers.into_iter().map(|number| number as f32).collect();
        rten::Value::from_shape(shape, floats).map_err(model_error)
    }

    /// Returns the only input of an operator.
    pub(super) fn only(inputs: Vec<Self>) -> Result<Self> {
        let [only] =
            inputs.try_into().map_err(|_| model_error("an operator of ai.onnx.ml needs one input"))?;
        Ok(only)
    }

    /// Returns floats in `shape` that are all zero.
    pub(super) fn zeros(shape: Vec<usize>) -> Result<Self> {
        match shape.iter().try_fold(1_usize, |count, length| count.checked_mul(*length)) {
            Some(count) if count <= MAX_NUMBERS => {
                Ok(Self { shape, numbers: vec![0.0; count], is_integer: false })
            }
            _ => Err(input_error(format!("a result of the shape {shape:?} exceeds {MAX_NUMBERS} numbers"))
                .with_hint("pass fewer rows at a time")),
        }
    }

    pub(super) fn columns(&self) -> usize {
        self.shape.last().copied().unwrap_or(1)
    }

    pub(super) fn rows(&self) -> std::slice::ChunksExact<'_, f64> {
        self.numbers.chunks_exact(self.columns().max(1))
    }

    pub(super) fn rows_mut(&mut self) -> std::slice::ChunksExactMut<'_, f64> {
        let columns = self.columns().max(1);
        self.numbers.chunks_exact_mut(columns)
    }

    /// Returns a table with `columns` for each row of this one. `fill` gets a row, and the new one with zeros.
    pub(super) fn map_rows(
        &self,
        columns: usize,
        mut fill: impl FnMut(&[f64], &mut [f64]) -> Result<()>,
    ) -> Result<Self> {
        let mut result = Self::zeros(vec![self.rows().len(), columns])?;
        for (row, new_row) in self.rows().zip(result.rows_mut()) {
            fill(row, new_row)?;
        }
        Ok(result)
    }

    pub(super) fn check_columns(&self, wanted: usize) -> Result<()> {
        if self.columns() == wanted {
            return Ok(());
        }
        Err(input_error(format!("the model takes rows of {wanted} numbers, not of {}", self.columns())))
    }
}

pub(super) fn dot(left: &[f64], right: &[f64]) -> f64 {
    left.iter().zip(right).map(|(left, right)| left * right).sum()
}
