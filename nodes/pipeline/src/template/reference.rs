//! The path in a placeholder of the Studio dialect, and its lookup.

use kailash_core::{Error, Result, Text, Value, nearest};

/// The values that the placeholders of one stage can read.
pub(crate) trait Scope {
    /// The map of the pipeline's inputs.
    fn input(&self) -> Value;

    /// The map of the visible stages' outputs, by stage id.
    fn upstream(&self) -> Value;

    /// The map of the run's properties and loop variables.
    fn context(&self) -> Value;

    /// The value of an environment variable.
    fn env(&self, name: &str) -> Result<Value>;

    /// Restores the secrets in a value that a placeholder has selected.
    fn unseal(&self, value: Value) -> Result<Value> {
        Ok(value)
    }

    /// The output of one visible stage.
    fn stage(&self, id: &str) -> Option<Value> {
        self.upstream().get(id).cloned()
    }
}

/// A dotted path such as `upstream.fetch.body`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reference(Box<[Text]>);

impl Reference {
    pub(super) fn parse(path: &str) -> Self {
        Self(path.trim().split('.').map(Text::from).collect())
    }

    /// The parts of the path, starting with its prefix.
    pub(crate) fn segments(&self) -> &[Text] {
        &self.0
    }

    /// The id of the stage whose output it reads.
    pub(crate) fn stage(&self) -> Option<&Text> {
        match self.segments() {
            [prefix, id, ..] if prefix.as_str() == "upstream" => Some(id),
            _ => None,
        }
    }

    /// The name of the environment variable that it reads.
    pub(crate) fn variable(&self) -> Option<&Text> {
        match self.segments() {
            [prefix, name] if prefix.as_str() == "env" => Some(name),
            _ => None,
        }
    }

    pub(super) fn resolve(&self, scope: &dyn Scope) -> Result<Value> {
        if let Some(name) = self.variable() {
            return scope.env(name);
        }
        if let Some(id) = self.stage() {
            let output = scope.stage(id).ok_or_else(|| {
                self.error(&format!("no output of a stage `{id}` is available"))
                    .with_hint("check the id, and list the stage in `depends_on`")
            })?;
            return scope.unseal(self.descend(&output, 2)?);
        }
        let root = match self.0.first().map_or("", Text::as_str) {
            "input" => scope.input(),
            "upstream" => scope.upstream(),
            "context" => scope.context(),
            "env" => return Err(self.error("`env` takes one name").with_hint("write `{{env.NAME}}`")),
            prefix => {
                return Err(self
                    .error(&format!("unknown prefix `{prefix}`"))
                    .with_hint("start the path with `input`, `upstream`, `env` or `context`"));
            }
        };
        scope.unseal(self.descend(&root, 1)?)
    }

    /// Follows the segments from the index `start`.
    fn descend(&self, root: &Value, start: usize) -> Result<Value> {
        let mut value = root;
        for (index, key) in self.0.iter().enumerate().skip(start) {
            value = value.get(key).ok_or_else(|| self.missing(value, index))?;
        }
        Ok(value.clone())
    }

    /// Explains why `parent` lacks the segment at `index`.
    fn missing(&self, parent: &Value, index: usize) -> Error {
        const SHOWN_FIELDS: usize = 12;
        let key = &self.0[index];
        let error = self.error(&format!("`{}` has no field `{key}`", self.0[..index].join(".")));
        let hint = match parent {
            Value::Map(map) if map.is_empty() => "it is empty".to_owned(),
            Value::Map(map) => match nearest(key, map.keys().map(Text::as_str)) {
                Some(name) => format!("did you mean `{name}`?"),
                None => {
                    let fields: Vec<_> = map.keys().take(SHOWN_FIELDS).map(Text::as_str).collect();
                    format!("it has {}", fields.join(", "))
                }
            },
            Value::List(_) => "it is a list; pick an item with a `json_transform` stage".to_owned(),
            other => format!("it is {}, not a map", other.kind()),
        };
        error.with_hint(hint)
    }

    fn error(&self, reason: &str) -> Error {
        Error::invalid(
            "pipeline.template",
            format!("cannot resolve `{{{{{}}}}}`: {reason}", self.0.join(".")),
        )
    }
}
