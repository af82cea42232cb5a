//! What a function node returns: data, or an error of any crate.

use std::{any::Any, error::Error as StdError, sync::Arc};

use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    Error, Result, Value,
    node::{Outcome, Outputs},
    value::{Wrapper, serialize_unwrapped},
};

type BoxError = Box<dyn StdError + Send + Sync>;

/// The result of a function node in which `?` accepts the errors of any crate.
pub type NodeResult<T> = Result<T, BoxError>;

/// The return type of a function node: data, or a `Result` of data.
///
/// The error may be any [`std::error::Error`], a boxed one, one of `anyhow` or `eyre`, or a `String`. A Kailash
/// [`Error`] keeps its kind, code and retry advice. Any other has the code `function.failed` and may be retried.
pub trait FunctionOutput<Marker> {
    #[doc(hidden)]
    type Data: JsonSchema;

    #[doc(hidden)]
    fn into_outcome(self) -> Result<Outcome>;
}

#[doc(hidden)]
pub enum PlainData {}

#[doc(hidden)]
pub enum ConcreteError {}

#[doc(hidden)]
pub enum DynamicError {}

impl<T: Serialize + JsonSchema + 'static> FunctionOutput<PlainData> for T {
    type Data = T;

    #[inline]
    fn into_outcome(self) -> Result<Outcome> {
        // A `Value` is passed on without a copy.
        if let Some(value) = (&self as &dyn Any).downcast_ref::<Value>() {
            return Ok(Outputs::one(value.clone()).into());
        }
        match serialize_unwrapped(&self) {
            Ok((value, Wrapper::Present)) => Ok(Outputs::one(value).into()),
            Ok((_, Wrapper::Absent)) => Ok(Outputs::none(1).into()),
            // A `Result` with a serializable error, such as a `String`, is itself data to the compiler.
            Ok((error, Wrapper::Failed)) => {
                Err(failed(error.as_str().map_or_else(|| format!("{error:?}"), str::to_owned)))
            }
            Err(error) => Err(Error::invalid("value.serialize", error.to_string()).at("result")),
        }
    }
}

impl<T, E> FunctionOutput<ConcreteError> for Result<T, E>
where
    T: Serialize + JsonSchema + 'static,
    E: StdError + Send + Sync + 'static,
{
    type Data = T;

    #[inline]
    fn into_outcome(self) -> Result<Outcome> {
        FunctionOutput::<DynamicError>::into_outcome(self.map_err(BoxError::from))
    }
}

impl<T, E> FunctionOutput<DynamicError> for Result<T, E>
where
    T: Serialize + JsonSchema + 'static,
    E: AsRef<dyn StdError + Send + Sync> + Into<BoxError>,
{
    type Data = T;

    #[inline]
    fn into_outcome(self) -> Result<Outcome> {
        match self {
            Ok(data) => FunctionOutput::<PlainData>::into_outcome(data),
            Err(error) => Err(match error.as_ref().downcast_ref::<Error>() {
                Some(own) => own.clone(),
                None => from_foreign(error.into()),
            }),
        }
    }
}

fn failed(message: String) -> Error {
    Error::node("function.failed", message)
}

/// Converts an error of another crate. The message holds its causes, because journals and workers keep only text.
#[cold]
fn from_foreign(foreign: BoxError) -> Error {
    let chain = || std::iter::successors(Some(&*foreign as &dyn StdError), |error| (*error).source());
    let message = chain().skip(1).fold(foreign.to_string(), |message, cause| {
        let cause = cause.to_string();
        if message.contains(&cause) { message } else { format!("{message}: {cause}") }
    });
    let error = match chain().find_map(|cause| cause.downcast_ref::<Error>()) {
        Some(own) => with_class_of(own, message),
        None => failed(message),
    };
    error.with_shared_source(Arc::from(foreign))
}

fn with_class_of(own: &Error, message: String) -> Error {
    let error = Error::new(own.kind(), own.code().to_owned(), message).with_retry(own.retry());
    match own.hint() {
        Some(hint) => error.with_hint(hint),
        None => error,
    }
}
