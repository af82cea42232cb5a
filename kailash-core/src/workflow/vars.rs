//! Vars: the values that a deployment gives to a document.

use std::collections::BTreeMap;

use super::{InputDraft, InputType};
use crate::{Error, Registry, Result, Text, Value, nearest, secrets::is_secret_name, validate::Issue};

/// The code of the issue for a var without a value.
pub const VAR_MISSING: &str = "var.missing";

/// An unvalidated declaration of a var.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct VarDraft {
    /// The name, which follows `vars.` in the document.
    pub name: Text,
    /// The accepted type.
    pub kind: InputType,
    /// The value for deployments that give none.
    pub default: Option<Value>,
    /// The value that the deployment has fixed, as `--var` does. It overrides all other sources.
    pub value: Option<Value>,
    /// A human-readable description.
    pub description: Option<Text>,
    /// The allowed values. If empty, any value of the type is allowed.
    pub one_of: Vec<Value>,
    /// Whether it is a secret. By default, text is one if the name suggests it.
    pub secret: Option<bool>,
}

impl VarDraft {
    /// Creates a var that every deployment must set.
    #[must_use]
    pub fn new(name: impl Into<Text>, kind: InputType) -> Self {
        Self { name: name.into(), kind, ..Self::default() }
    }

    /// Sets the default value.
    #[must_use]
    pub fn with_default(mut self, value: impl Into<Value>) -> Self {
        self.default = Some(value.into());
        self
    }

    /// Declares the var a secret, whose value is a reference such as `env:NAME`.
    #[must_use]
    pub fn secret(mut self) -> Self {
        self.secret = Some(true);
        self
    }

    /// Returns the name of the environment variable that sets the var.
    #[must_use]
    pub fn environment_name(&self) -> String {
        format!("KAILASH_VAR_{}", self.name.to_ascii_uppercase())
    }

    /// Reads a value from a command line or the environment: as JSON, unless the var is text.
    #[must_use]
    pub fn parse(&self, text: &str) -> Value {
        match self.kind {
            InputType::String => text.into(),
            InputType::Any if crate::reading::is_code(text) => text.into(),
            _ => Value::from_json(text).unwrap_or_else(|_| text.into()),
        }
    }

    pub(crate) fn is_secret(&self) -> bool {
        let is_text = matches!(self.kind, InputType::String | InputType::Any);
        self.secret.unwrap_or_else(|| is_text && is_secret_name(&self.name))
    }

    /// Checks `value` against the declaration. The message never shows a secret.
    pub(crate) fn check(&self, value: &Value) -> Result<()> {
        if !self.is_secret() {
            let input = InputDraft {
                name: self.name.clone(),
                kind: self.kind,
                one_of: self.one_of.clone(),
                ..InputDraft::default()
            };
            return input.check(value);
        }
        if value.as_str().is_some_and(|text| text.starts_with("env:") || text.starts_with("file:")) {
            return Ok(());
        }
        let message = format!("`{}` is a secret, so its value must be `env:NAME` or `file:PATH`", self.name);
        Err(Error::invalid("var.secret", message)
            .with_hint(format!("or put the secret itself into {}", self.environment_name())))
    }

    /// Returns the value from the environment. That of a secret is a reference, so it is read only where it is used.
    fn environment_value(&self, registry: &Registry) -> Result<Option<Value>> {
        let name = self.environment_name();
        let Some(text) = std::env::var_os(&name) else { return Ok(None) };
        registry.check_environment(&name)?;
        Ok(Some(if self.is_secret() {
            format!("env:{name}").into()
        } else {
            self.parse(&text.to_string_lossy())
        }))
    }

    fn resolve(&self, enclosing: &Vars, registry: &Registry) -> Result<Value> {
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
        if !self.name.chars().all(is_name) || self.name.chars().next().is_none_or(|c| c.is_ascii_digit()) {
            let error = Error::invalid("var.name", format!("a var cannot be called `{}`", self.name));
            return Err(error.with_hint("use letters, digits and `_`, and start with a letter"));
        }
        self.default.iter().try_for_each(|default| self.check(default))?;
        let inherited = || enclosing.0.get(&self.name).and_then(|var| var.value.clone());
        let value = match self.value.clone().or_else(inherited) {
            Some(value) => Some(value),
            None => self.environment_value(registry)?,
        };
        let Some(value) =
            value.or_else(|| registry.var(&self.name).cloned()).or_else(|| self.default.clone())
        else {
            let hint = format!(
                "pass `--var {}=VALUE`, set {}, or add it to `[vars]` of the host",
                self.name,
                self.environment_name()
            );
            return Err(
                Error::missing(VAR_MISSING, format!("the var `{}` has no value", self.name)).with_hint(hint)
            );
        };
        self.check(&value).map(|()| value)
    }
}

/// The vars that a document and those around it declare, by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Vars(BTreeMap<Text, ResolvedVar>);

#[derive(Clone, Debug)]
struct ResolvedVar {
    /// `None` if the deployment gives no valid value.
    value: Option<Value>,
    is_secret: bool,
}

impl Vars {
    /// Returns these vars with those of `drafts`, and adds an issue for each that has no valid value.
    pub(crate) fn with(&self, drafts: &[VarDraft], registry: &Registry, issues: &mut Vec<Issue>) -> Self {
        let mut vars = self.clone();
        for draft in drafts {
            let value = draft.resolve(self, registry);
            issues.extend(
                value.as_ref().err().map(|error| Issue::from_error(error).at(format!("vars.{}", draft.name))),
            );
            vars.0
                .insert(draft.name.clone(), ResolvedVar { value: value.ok(), is_secret: draft.is_secret() });
        }
        vars
    }

    /// Returns the value of the var `name`, unless it has none.
    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)?.value.as_ref()
    }

    /// Returns the value of a var that is no secret.
    ///
    /// # Errors
    /// Code `var.secret`, or as [`Vars::plain_or_reference`].
    pub(crate) fn plain(&self, name: &str) -> Result<&Value> {
        if self.0.get(name).is_some_and(|var| var.is_secret) {
            let message =
                format!("the secret `{name}` can only be the whole value of a parameter that takes secrets");
            let hint =
                format!("write it as `password: \"{{{{ vars.{name} }}}}\"`, or under `auth` for a request");
            return Err(Error::invalid("var.secret", message).with_hint(hint));
        }
        self.plain_or_reference(name)
    }

    /// Returns the value of a var, which for a secret is its reference.
    ///
    /// # Errors
    /// Codes `var.unknown` and `var.missing`.
    pub(crate) fn plain_or_reference(&self, name: &str) -> Result<&Value> {
        let Some(var) = self.0.get(name) else {
            let error = Error::invalid("var.unknown", format!("the document has no var `{name}`"));
            return Err(match nearest(name, self.0.keys().map(Text::as_str)) {
                Some(suggestion) => error.with_hint(format!("did you mean `vars.{suggestion}`?")),
                None => error.with_hint("declare it under `vars`"),
            });
        };
        var.value
            .as_ref()
            .ok_or_else(|| Error::missing(VAR_MISSING, format!("the var `{name}` has no value")))
    }
}
