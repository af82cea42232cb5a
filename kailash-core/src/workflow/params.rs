//! Run parameters: the input values that are passed to a run.

use std::fmt::Display;

use indexmap::IndexMap;

use crate::{Error, IntoValue, Map, Result, Text, Value};

/// The input values of one run. Each applies to one node, or to every node that declares an input of that name.
///
/// ```
/// # use kailash_core::workflow::Params;
/// let params = Params::new().at("read.file_path", "today.csv").at("rate", 0.2);
/// assert!(params.of_node("read").is_some() && params.everywhere().contains_key("rate"));
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Params {
    nodes: IndexMap<Text, Map>,
    everywhere: Map,
    /// Why an argument has no value. The run reports it, so that a chain of calls needs no `?`.
    conversion_failure: Option<Box<str>>,
}

impl Params {
    /// Creates an empty set of parameters.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets one input for each field of the struct `inputs`, as [`Params::at`] does for a name without a dot.
    ///
    /// ```
    /// # use kailash_core::workflow::Params;
    /// #[derive(serde::Serialize)]
    /// struct Job {
    ///     rate: f64,
    ///     sizes: Vec<u32>,
    /// }
    ///
    /// let job = Job { rate: 0.2, sizes: vec![1, 2] };
    /// assert_eq!(Params::from_inputs(&job), Params::new().at("rate", 0.2).at("sizes", vec![1, 2]));
    /// ```
    #[must_use]
    pub fn from_inputs<M>(inputs: impl IntoValue<M>) -> Self {
        let mut params = Self::new();
        match params.convert("the inputs", inputs).map(Value::into_map) {
            Some(Ok(fields)) => params.everywhere = fields,
            Some(Err(other)) => {
                let message = format!("the inputs must be a struct or a map, not {}", other.kind());
                params.conversion_failure = Some(message.into());
            }
            None => {}
        }
        params
    }

    /// Converts the parameters of a document or request. A map under a name for which `is_node` is true applies to that
    /// node. Any other value applies to every node that declares the name.
    #[must_use]
    pub fn from_map(map: Map, is_node: impl Fn(&str) -> bool) -> Self {
        let mut params = Self::new();
        for (name, value) in map {
            match value {
                Value::Map(inner) if is_node(&name) => {
                    for (input, value) in inner.iter() {
                        params.set(name.clone(), input.clone(), value.clone());
                    }
                }
                other => params.set_everywhere(name, other),
            }
        }
        params
    }

    /// Sets input `name` of `node`, replacing any earlier value.
    pub fn set(&mut self, node: impl Into<Text>, name: impl Into<Text>, value: impl Into<Value>) {
        self.nodes.entry(node.into()).or_default().insert(name, value);
    }

    /// Sets input `name` of every node that declares it. Values for a single node take precedence.
    pub fn set_everywhere(&mut self, name: impl Into<Text>, value: impl Into<Value>) {
        self.everywhere.insert(name, value);
    }

    /// Like [`Params::set`], for method chaining.
    #[must_use]
    pub fn with<M>(mut self, node: impl Into<Text>, name: impl Into<Text>, value: impl IntoValue<M>) -> Self {
        let name = name.into();
        if let Some(value) = self.convert(format_args!("`{name}`"), value) {
            self.set(node, name, value);
        }
        self
    }

    /// Sets the input at `place`: `node.input`, or a name without a dot, which is a declared input or that input of
    /// every node. For a node id with dots, use [`Params::with`]. A value that cannot be serialized refuses the run.
    #[must_use]
    pub fn at<M>(mut self, place: impl Into<Text>, value: impl IntoValue<M>) -> Self {
        let place = place.into();
        let Some(value) = self.convert(format_args!("`{place}`"), value) else { return self };
        match place.split_once('.') {
            Some((node, name)) => self.set(node, name, value),
            None => self.set_everywhere(place, value),
        }
        self
    }

    fn convert<M>(&mut self, subject: impl Display, value: impl IntoValue<M>) -> Option<Value> {
        match value.into_value() {
            Ok(value) => Some(value),
            Err(error) => {
                let message = format!("{subject} cannot be serialized: {}", error.message());
                self.conversion_failure.get_or_insert(message.into());
                None
            }
        }
    }

    /// Checks that every argument has become a value.
    ///
    /// # Errors
    /// Kind `Invalid`, code `value.serialize`.
    #[doc(hidden)]
    pub fn check_conversions(&self) -> Result<()> {
        match &self.conversion_failure {
            Some(message) => Err(Error::invalid("value.serialize", message.to_string())),
            None => Ok(()),
        }
    }

    /// Merges `overrides` into these parameters, replacing existing values.
    #[must_use]
    pub fn overlaid(mut self, overrides: Params) -> Self {
        for (node, inputs) in overrides.nodes {
            for (name, value) in inputs {
                self.set(node.clone(), name, value);
            }
        }
        self.everywhere.extend(overrides.everywhere);
        self.conversion_failure = self.conversion_failure.or(overrides.conversion_failure);
        self
    }

    /// Like [`Params::overlaid`], but a value for every node also replaces the values of single nodes.
    #[must_use]
    pub fn overridden(mut self, overrides: Params) -> Self {
        let names = self.nodes().flat_map(|(node, inputs)| inputs.keys().map(move |name| (node, name)));
        let replaced: Vec<_> = names
            .filter_map(|(node, name)| {
                Some((node.clone(), name.clone(), overrides.everywhere.get(name)?.clone()))
            })
            .collect();
        for (node, name, value) in replaced {
            self.set(node, name, value);
        }
        self.overlaid(overrides)
    }

    /// Returns whether there are no parameters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.everywhere.is_empty() && self.conversion_failure.is_none()
    }

    /// Iterates over the node-specific parameters.
    pub fn nodes(&self) -> impl Iterator<Item = (&Text, &Map)> {
        self.nodes.iter()
    }

    /// Returns the parameters of node `id`.
    #[must_use]
    pub fn of_node(&self, id: &str) -> Option<&Map> {
        self.nodes.get(id)
    }

    /// Returns the parameters that apply to every node that declares their name.
    #[must_use]
    pub fn everywhere(&self) -> &Map {
        &self.everywhere
    }
}
