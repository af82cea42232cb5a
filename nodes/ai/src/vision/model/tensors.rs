//! Converts between values and the tensors of a model.

use kailash_core::{Array, Map, Numbers, Result, Value};
use rten::{DataType, ValueType};
use rten_tensor::Layout;

use super::network::{Network, input_error, model_error};

/// Runs `network` on a map of its inputs by name, or on its only input. Returns the outputs by name.
pub(super) fn run(network: &Network, input: &Value) -> Result<Value> {
    let declared = network.inputs();
    let tensors = declared.iter().map(|declaration| {
        let name = declaration.name().unwrap_or_default();
        let value =
            if input.as_map().is_none() && declared.len() == 1 { Some(input) } else { input.get(name) };
        let value = value.ok_or_else(|| {
            let names: Vec<_> = declared.iter().filter_map(|declaration| declaration.name()).collect();
            input_error(format!("the input `{name}` is missing"))
                .with_hint(format!("pass a map of {names:?}"))
        })?;
        into_tensor(value, declaration.dtype()).map_err(|error| error.at(name))
    });
    let outputs = network.run(tensors.collect::<Result<_>>()?)?;
    let outputs = network.output_names().into_iter().zip(outputs);
    Ok(outputs.map(|(name, array)| (name.into(), array.into())).collect::<Map>().into())
}

/// Converts an array, a number or nested lists of numbers to the type that the model declares.
fn into_tensor(value: &Value, dtype: Option<ValueType>) -> Result<rten::Value> {
    let dtype = dtype.unwrap_or(ValueType::Tensor(DataType::Float));
    if let Some(array) = value.as_array()
        && let (Numbers::F32(floats), ValueType::Tensor(DataType::Float)) = (array.numbers(), dtype)
    {
        return rten::Value::from_shape(array.shape(), floats.to_vec()).map_err(input_error);
    }
    let mut numbers = Vec::new();
    let shape = flatten(value, &mut numbers).ok_or_else(|| {
        input_error(format!(
            "expected an array, or lists of numbers with equal lengths, not this {}",
            value.kind()
        ))
        .with_hint("for a picture, set `task`")
    })?;
    match dtype {
        ValueType::Tensor(DataType::Int32) => {
            rten::Value::from_shape(shape, integers::<i32>(&numbers)?).map_err(input_error)
        }
        ValueType::Tensor(DataType::Int8) => {
            rten::Value::from_shape(shape, integers::<i8>(&numbers)?).map_err(input_error)
        }
        ValueType::Tensor(DataType::UInt8) => {
            rten::Value::from_shape(shape, integers::<u8>(&numbers)?).map_err(input_error)
        }
        _ => {
            let floats: Vec<f32> = numbers.iter().map(|number| *number as f32).collect();
            rten::Value::from_shape(shape, floats).map_err(input_error)
        }
    }
}

/// Appends the numbers of `value` in row-major order, and returns its shape; `None` if it is no tensor.
fn flatten(value: &Value, numbers: &mut Vec<f64>) -> Option<Vec<usize>> {
    match value {
        Value::Array(array) => {
            numbers.extend((0..array.len()).filter_map(|index| array.numbers().get(index)?.as_f64()));
            Some(array.shape().to_vec())
        }
        Value::List(rows) => {
            let mut row_shape = None;
            for row in rows.iter() {
                let shape = flatten(row, numbers)?;
                if *row_shape.get_or_insert_with(|| shape.clone()) != shape {
                    return None;
                }
            }
            Some([vec![rows.len()], row_shape.unwrap_or_default()].concat())
        }
        scalar => {
            numbers.push(scalar.as_bool().map(f64::from).or_else(|| scalar.as_f64())?);
            Some(Vec::new())
        }
    }
}

fn integers<T: TryFrom<i64>>(numbers: &[f64]) -> Result<Vec<T>> {
    let convert = |number: &f64| {
        let integer = T::try_from(*number as i64).ok().filter(|_| number.fract() == 0.0);
        integer.ok_or_else(|| {
            input_error(format!("{number} does not fit the type {}", std::any::type_name::<T>()))
        })
    };
    numbers.iter().map(convert).collect()
}

/// Converts an output. rten computes 64-bit integers and booleans as `i32`.
pub(super) fn into_array(tensor: rten::Value) -> Result<Array> {
    let (shape, numbers) = match tensor {
        rten::Value::FloatTensor(tensor) => {
            (tensor.shape().to_vec(), Numbers::F32(tensor.into_data().into()))
        }
        rten::Value::Int32Tensor(tensor) => {
            (tensor.shape().to_vec(), Numbers::I32(tensor.into_data().into()))
        }
        rten::Value::UInt8Tensor(tensor) => (tensor.shape().to_vec(), Numbers::U8(tensor.into_data().into())),
        rten::Value::Int8Tensor(tensor) => {
            (tensor.shape().to_vec(), Numbers::I16(tensor.into_data().into_iter().map(i16::from).collect()))
        }
        _ => return Err(model_error("an output of the model is no tensor")),
    };
    Array::with_shape(numbers, shape)
        .ok_or_else(|| model_error("an output of the model does not fit its shape"))
}
