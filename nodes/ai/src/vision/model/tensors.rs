//! Converts between values and the tensors of a model.

use kailash_core::{
    Array, Map, Numbers, Result, Text, Value, comparison::display_value, json::arrays_as_lists,
};
use rten_onnx::onnx::DataType;
use rten_tensor::Layout;

use super::{
    errors::{input_error, model_error},
    network::Network,
    port::{ModelPort, listed},
};

/// Runs `network` on its only input, on a map of its inputs by name, or on a list of such maps. Returns the outputs by
/// name. If the input is a single row without the dimension of the batch, so are the outputs.
pub(super) fn run(network: &Network, input: &Value) -> Result<Value> {
    let mut tensors = Vec::new();
    let mut is_single_row = false;
    // Columns stay columns, also if they have only one row.
    let has_columns = network.inputs.len() > 1 || matches!(input.as_list(), Some([Value::Map(_), ..]));
    for port in &network.inputs {
        let value = value_for(port, network, input)?;
        let tensor = InputTensor::read(&value, port, has_columns, network)
            .map_err(|error| error.at(port.name.clone()))?;
        is_single_row |= tensor.is_single_row;
        tensors.push(tensor.tensor);
    }

    let mut outputs = Map::new();
    for (port, tensor) in network.outputs.iter().zip(network.run(tensors)?) {
        let mut array = into_array(tensor)?;
        if is_single_row {
            array = without_batch(array);
        }
        outputs.insert(port.name.as_str(), output_value(array, port, network, is_single_row));
    }
    Ok(outputs.into())
}

/// Returns the part of `input` that belongs to `port`.
fn value_for(port: &ModelPort, network: &Network, input: &Value) -> Result<Value> {
    let field_of = |record: &Value| {
        record.get(&port.name).cloned().ok_or_else(|| {
            input_error(format!("the input `{}` is missing", port.name)).with_hint(format!(
                "the model takes {}; compute `input` from the item",
                listed(&network.inputs)
            ))
        })
    };

    match input.as_list() {
        Some(records @ [Value::Map(_), ..]) => {
            records.iter().map(field_of).collect::<Result<_>>().map(Value::list)
        }
        _ if input.as_map().is_none() && network.inputs.len() == 1 => Ok(input.clone()),
        _ => field_of(input),
    }
}

struct InputTensor {
    tensor: rten::Value,
    /// Whether the value has lacked the dimension of the batch.
    is_single_row: bool,
}

impl InputTensor {
    /// Converts an array, a scalar or nested lists to the type and the dimensions that `port` declares.
    fn read(value: &Value, port: &ModelPort, is_column: bool, network: &Network) -> Result<Self> {
        if let Some(array) = value.as_array()
            && let (Numbers::F32(floats), true) = (array.numbers(), port.is_float())
        {
            let (shape, is_single_row) = fit(array.shape(), port, is_column)?;
            let tensor = rten::Value::from_shape(shape, floats.to_vec()).map_err(input_error)?;
            return Ok(Self { tensor, is_single_row });
        }

        let mut numbers = Vec::new();
        let shape = flatten(value, &|scalar| number_of(scalar, port, network), &mut numbers)?;
        let (shape, is_single_row) = fit(&shape, port, is_column)?;
        let tensor = match port.element {
            Some(DataType::INT8) => {
                rten::Value::from_shape(shape, integers::<i8>(&numbers)?).map_err(input_error)?
            }
            Some(DataType::UINT8) => {
                rten::Value::from_shape(shape, integers::<u8>(&numbers)?).map_err(input_error)?
            }
            _ if port.is_float() => {
                let floats: Vec<f32> = numbers.iter().map(|number| *number as f32).collect();
                rten::Value::from_shape(shape, floats).map_err(input_error)?
            }
            _ => rten::Value::from_shape(shape, integers::<i32>(&numbers)?).map_err(input_error)?,
        };
        Ok(Self { tensor, is_single_row })
    }
}

/// Returns `shape` with the dimensions that `port` declares, and whether it was a single row. With `is_column`, a list of
/// one number is a column of one row.
fn fit(shape: &[usize], port: &ModelPort, is_column: bool) -> Result<(Vec<usize>, bool)> {
    let as_row = ([&[1], shape].concat(), true);
    let mut forms = vec![(shape.to_vec(), false), as_row];
    // A model of a data frame takes each column as `[rows, 1]`.
    if matches!(port.shape.as_deref(), Some([_, Some(1)])) {
        forms.insert(if is_column { 1 } else { 2 }, ([shape, &[1]].concat(), false));
        forms.push(([&[1], shape, &[1]].concat(), true));
    }

    let fitting = forms.into_iter().find(|(shape, _)| port.accepts(shape));
    fitting.ok_or_else(|| {
        input_error(format!("the model fails on its input: it takes {port}, not the shape {shape:?}"))
    })
}

/// Returns the number that stands for `scalar` in a tensor for `port`.
fn number_of(scalar: &Value, port: &ModelPort, network: &Network) -> Result<f64> {
    if port.element == Some(DataType::STRING) {
        let text =
            scalar.as_str().ok_or_else(|| input_error(format!("expected text, not {}", scalar.kind())))?;
        return Ok(network.texts.code_of(text).into());
    }

    match scalar {
        Value::Null if port.takes_missing && port.is_float() => Ok(f64::NAN),
        Value::Null => Err(input_error("a number is missing, and the model has no rule for that").with_hint(
            "filter such items out, or train the model with an imputer for all columns of this input",
        )),
        Value::Int(_) | Value::UInt(_) if port.is_float() && !is_exact_float(scalar) => {
            Err(input_error(format!("{} would lose digits as a float32", display_value(scalar)))
                .with_hint("subtract an offset, or accept the rounding by converting it with `|float`"))
        }
        Value::Bool(flag) => Ok(f64::from(*flag)),
        Value::Str(_) => Err(input_error("expected a number, not text")
            .with_hint("convert it, for example with `infer_types: true` of a reader")),
        _ => scalar.as_f64().ok_or_else(|| {
            input_error(format!("expected an array, or lists of numbers, not this {}", scalar.kind()))
                .with_hint("for a picture, set `task`")
        }),
    }
}

/// Returns whether a float of 32 bits holds the number `whole` exactly.
fn is_exact_float(whole: &Value) -> bool {
    whole.as_f64().is_some_and(|number| *whole == Value::Float((number as f32).into()))
}

/// Appends the numbers of `value` in row-major order, and returns its shape.
fn flatten(
    value: &Value,
    number_of: &dyn Fn(&Value) -> Result<f64>,
    numbers: &mut Vec<f64>,
) -> Result<Vec<usize>> {
    match value {
        Value::Array(array) => {
            for number in (0..array.len()).filter_map(|index| array.numbers().get(index)) {
                numbers.push(number_of(&number)?);
            }
            Ok(array.shape().to_vec())
        }
        Value::List(rows) => {
            let mut row_shape = None;
            for row in rows.iter() {
                let shape = flatten(row, number_of, numbers)?;
                if *row_shape.get_or_insert_with(|| shape.clone()) != shape {
                    return Err(input_error("expected lists with equal lengths"));
                }
            }
            Ok([vec![rows.len()], row_shape.unwrap_or_default()].concat())
        }
        scalar => {
            numbers.push(number_of(scalar)?);
            Ok(Vec::new())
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

/// Removes the dimension of a batch of one from `array`. One number remains without any dimension.
fn without_batch(array: Array) -> Array {
    let shape = match array.shape() {
        _ if array.len() == 1 => Vec::new(),
        [1, rest @ ..] => rest.to_vec(),
        _ => return array,
    };
    Array::with_shape(array.numbers().clone(), shape).unwrap_or(array)
}

/// Returns `array` as the model means it: texts, maps of probabilities, or numbers.
fn output_value(array: Array, port: &ModelPort, network: &Network, is_single_row: bool) -> Value {
    let is_scalar = is_single_row && array.shape().is_empty();
    let array = Value::from(array);
    match &port.classes {
        Some(classes) => with_classes(&arrays_as_lists(&array), classes),
        None if port.element == Some(DataType::STRING) => with_texts(&arrays_as_lists(&array), network),
        None if is_scalar => arrays_as_lists(&array),
        None => array,
    }
}

fn with_classes(rows: &Value, classes: &[Text]) -> Value {
    let named =
        |scores: &[Value]| classes.iter().cloned().zip(scores.iter().cloned()).collect::<Map>().into();
    match rows.as_list() {
        Some(rows @ ([] | [Value::List(_), ..])) => {
            rows.iter().map(|row| with_classes(row, classes)).collect()
        }
        Some(scores) => named(scores),
        None => named(std::slice::from_ref(rows)),
    }
}

/// A text of the input that the model does not know becomes null.
fn with_texts(codes: &Value, network: &Network) -> Value {
    if let Some(codes) = codes.as_list() {
        return codes.iter().map(|code| with_texts(code, network)).collect();
    }

    let code = codes.as_i64().and_then(|code| i32::try_from(code).ok());
    code.and_then(|code| network.texts.text_of(code)).cloned().into()
}
