//! Typed access to the results of a run by place: `node.output`.

use kailash_core::{Error, Map, Path, Result, Text, Value, Workflow, nearest};
use serde::de::DeserializeOwned;

use super::{NodeStatus, OutputRetention, Results};

/// The number of outputs that an error lists.
const MAX_LISTED: usize = 20;

const SKIPPED: &str = "result.skipped";

/// A place in the results, with its node and output as indices.
struct ResolvedPlace {
    node: usize,
    output: usize,
    path: Option<Path>,
}

impl Results {
    /// Returns the value at `place` as a `T`, converted as by [`Value::read`].
    ///
    /// `place` is `node.output`, which a dot path may follow; a node with a
    /// [default output](kailash_core::node::Ports::default_output); or the name of a declared output.
    ///
    /// # Errors
    /// | code | cause |
    /// |---|---|
    /// | `result.unknown` | the workflow has no such node or output; the hint lists those that exist |
    /// | `result.skipped` | the node did not run, or did not take this branch |
    /// | `result.failed` | the node failed |
    /// | `result.missing` | the output has nothing at the dot path, or was streamed or not retained |
    /// | `value.type` | the value is not a `T` |
    pub fn read<T: DeserializeOwned>(&self, place: impl Into<Text>) -> Result<T> {
        let place = place.into();
        self.value_at(&resolve(self.workflow(), &place)?)?.read().map_err(|error| {
            let path = error.place().unwrap_or_default();
            let dot = if path.is_empty() || path.starts_with('[') { "" } else { "." };
            let place = format!("{place}{dot}{path}");
            error.at(place)
        })
    }

    /// Like [`Results::read`], but a skipped node or a branch that was not taken is `None`.
    ///
    /// # Errors
    /// The other errors of [`Results::read`].
    pub fn read_optional<T: DeserializeOwned>(&self, place: impl Into<Text>) -> Result<Option<T>> {
        match self.read(place) {
            Err(error) if error.code() == SKIPPED => Ok(None),
            other => other.map(Some),
        }
    }

    /// Returns the outputs that the workflow declares, or `None` if it declares none. An output without a value is null.
    #[must_use]
    pub fn outputs(&self) -> Option<Map> {
        let values = self.workflow().outputs()?.iter().map(|declared| {
            let place =
                ResolvedPlace { node: declared.node, output: declared.output, path: declared.path.clone() };
            (declared.draft.name.clone(), self.value_at(&place).unwrap_or_default())
        });
        Some(values.collect())
    }

    /// Returns the outputs that the workflow declares as one `T`, usually a struct with a field for each.
    ///
    /// # Errors
    /// Code `result.unknown` if the workflow declares no outputs; code `value.type` if they are not a `T`.
    pub fn read_outputs<T: DeserializeOwned>(&self) -> Result<T> {
        let outputs = self.outputs().ok_or_else(|| {
            Error::invalid("result.unknown", "the workflow declares no outputs")
                .with_hint("declare them under `outputs`, or use `read` for the output of one node")
        })?;
        Value::from(outputs).read()
    }

    fn value_at(&self, place: &ResolvedPlace) -> Result<Value> {
        let node = &self.workflow().nodes()[place.node];
        let id = &node.id;
        let output = &node.config.ports.outputs[place.output].name;
        let value = self.get(id, output).ok_or_else(|| self.absence(place))?;
        let Some(path) = &place.path else { return Ok(value.clone()) };
        path.resolve(value).map_err(|segment| {
            let message = format!("`{id}.{output}` has no `{segment}` on the path `{path}`");
            let before =
                Path::new(path.segments().take_while(|s| !std::ptr::eq(*s, segment)).map(Text::as_str));
            Error::missing("result.missing", message).with_hint(match before.resolve(value) {
                Ok(Value::Map(map)) => {
                    choices(segment, "fields", map.keys().map(ToString::to_string).collect())
                }
                Ok(Value::List(items)) => format!("the list there has {} items", items.len()),
                other => format!("the value there is {}", other.unwrap_or_default().kind()),
            })
        })
    }

    /// Explains why the output of `place` has no value.
    fn absence(&self, place: &ResolvedPlace) -> Error {
        let index = place.node;
        let node = &self.workflow().nodes()[place.node];
        let id = &node.id;
        let output = &node.config.ports.outputs[place.output].name;
        let mut declared = self.workflow().outputs().into_iter().flatten();
        let is_retained = self.retention() == OutputRetention::All
            || declared.any(|declared| (declared.node, declared.output) == (index, place.output));
        let outgoing = || self.workflow().edges().iter().filter(|edge| edge.from == index);
        let missing = |reason: &str| Error::missing("result.missing", format!("`{id}.{output}` {reason}"));
        let skipped = |message: String| {
            Error::missing(SKIPPED, message).with_hint("use `read_optional` for a branch that may be skipped")
        };
        match self.status(id) {
            Some(NodeStatus::Failed) => {
                let failure = self.failures().iter().find(|failure| failure.concerns(id));
                let cause = failure.map(|failure| format!(": {}", failure.error)).unwrap_or_default();
                Error::missing("result.failed", format!("node `{id}` failed{cause}"))
            }
            Some(NodeStatus::Skipped) | None => skipped(format!("node `{id}` was skipped")),
            Some(NodeStatus::Done) if outgoing().any(|edge| edge.stream.is_some()) => {
                missing("is not kept, because the node streams its items")
                    .with_hint("read the last node of the stream")
            }
            Some(NodeStatus::Done) if !is_retained && outgoing().next().is_some() => {
                missing("is not kept, because the runtime retains only the outputs of the last nodes")
                    .with_hint("declare it as an output of the workflow, or use `OutputRetention::All`")
            }
            Some(NodeStatus::Done) => skipped(format!("node `{id}` did not take the branch `{output}`")),
        }
    }
}

fn resolve(workflow: &Workflow, place: &str) -> Result<ResolvedPlace> {
    if let Some(declared) =
        workflow.outputs().unwrap_or_default().iter().find(|output| output.draft.name == place)
    {
        return Ok(ResolvedPlace {
            node: declared.node,
            output: declared.output,
            path: declared.path.clone(),
        });
    }
    // An id may contain dots, so the longest one that matches wins.
    let splits = place.rmatch_indices('.').map(|(dot, _)| (&place[..dot], &place[dot + 1..]));
    let found =
        [(place, "")].into_iter().chain(splits).find_map(|(id, rest)| Some((workflow.position(id)?, rest)));
    let Some((node, rest)) = found else {
        let id = place.split('.').next().unwrap_or(place);
        return Err(unknown(workflow, place, None, format!("there is no node `{id}`")));
    };
    let id = &workflow.nodes()[node].id;
    let ports = &workflow.nodes()[node].config.ports;
    let whole = if rest.is_empty() { ports.default_output() } else { ports.output(rest) };
    if let Some(output) = whole {
        return Ok(ResolvedPlace { node, output, path: None });
    }
    if let Some((name, path)) = Path::parse(rest).split_first()
        && let Some(output) = ports.output(name)
    {
        return Ok(ResolvedPlace { node, output, path: Some(path) });
    }
    let message = match rest {
        "" => format!("node `{id}` has no default output"),
        rest => format!("node `{id}` has no output `{rest}`"),
    };
    Err(unknown(workflow, place, Some(node), message))
}

/// Returns the error for a misspelt place. It lists the outputs of `node`, or else those of the whole workflow.
fn unknown(workflow: &Workflow, place: &str, node: Option<usize>, message: String) -> Error {
    let nodes = node.map_or(workflow.nodes(), |node| &workflow.nodes()[node..=node]);
    let declared = workflow.outputs().filter(|_| node.is_none()).unwrap_or_default();
    let ports = nodes.iter().flat_map(|node| {
        node.config.ports.outputs.iter().map(move |output| format!("{}.{}", node.id, output.name))
    });
    let places = declared.iter().map(|output| output.draft.name.to_string()).chain(ports).collect();
    Error::invalid("result.unknown", message).with_hint(choices(place, "outputs", places))
}

fn choices(wanted: &str, subject: &str, mut names: Vec<String>) -> String {
    let suggestion = nearest(wanted, names.iter().map(String::as_str));
    let suggestion = suggestion.map(|name| format!("did you mean `{name}`? ")).unwrap_or_default();
    if names.len() > MAX_LISTED {
        let more = format!("and {} more", names.len() - MAX_LISTED);
        names.splice(MAX_LISTED.., [more]);
    }
    if names.is_empty() {
        format!("there are no {subject}")
    } else {
        format!("{suggestion}the {subject} are: {}", names.join(", "))
    }
}
