//! Secret references, which documents and configs contain instead of the secrets themselves.

use std::{collections::BTreeMap, fmt, path::PathBuf};

use kailash_core::{
    DeclaredValue, Error, Result, Text, Workflow,
    node::{Context, Role},
    secrets,
};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The variables that a process gets by reference because it inherits none. Masking them would garble every path.
const PUBLIC_VARIABLES: [&str; 10] =
    ["DISPLAY", "HOME", "LANG", "LC_ALL", "LD_LIBRARY_PATH", "PATH", "PWD", "TMPDIR", "TZ", "USER"];

/// The location of a secret, read on each run: `env:NAME` for an environment variable, or `file:PATH` for a file. One
/// trailing line ending is removed from a file; everything else is part of the secret.
#[derive(Clone, Debug, PartialEq, Eq, Hash, JsonSchema)]
#[schemars(with = "String", transform = Role::Secret)]
pub enum SecretRef {
    /// An environment variable.
    Env(String),
    /// A file.
    File(PathBuf),
}

impl SecretRef {
    /// Parses a reference. Returns `None` if `text` is not one.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once(':') {
            Some(("env", name)) if !name.is_empty() => Some(Self::Env(name.into())),
            Some(("file", path)) if !path.is_empty() => Some(Self::File(path.into())),
            _ => None,
        }
    }

    /// Reads the secret, and [registers](secrets::register) it, so that no error or log repeats it. Blocks while it reads a
    /// file.
    ///
    /// # Errors
    /// Kind `Missing` with `code` if the variable is not set or the secret is empty; an I/O error if the file cannot be
    /// read.
    pub fn read_blocking(&self, code: &'static str) -> Result<String> {
        let secret = self.read_text(code)?;
        if !matches!(self, Self::Env(name) if PUBLIC_VARIABLES.contains(&name.as_str())) {
            secrets::register(&self.to_string(), &secret);
        }
        Ok(secret)
    }

    /// Like [`SecretRef::read_blocking`], for the address of a server. Messages then hide only the login in it.
    ///
    /// # Errors
    /// As [`SecretRef::read_blocking`].
    pub fn read_address_blocking(&self, code: &'static str) -> Result<String> {
        let address = self.read_text(code)?;
        secrets::register_address(&self.to_string(), &address);
        Ok(address)
    }

    fn read_text(&self, code: &'static str) -> Result<String> {
        let text = match self {
            Self::Env(name) => std::env::var(name).map_err(|_| {
                Error::missing(code, format!("environment variable `{name}` is not set"))
                    .with_hint("set it in the environment of the Kailash process")
            })?,
            Self::File(path) => {
                let text = std::fs::read_to_string(path).map_err(|error| Error::io(path, error))?;
                // Some editors begin a file with a byte order mark.
                let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
                let line = text.strip_suffix('\n').map(|line| line.strip_suffix('\r').unwrap_or(line));
                line.unwrap_or(text).to_owned()
            }
        };
        if text.trim().is_empty() {
            return Err(Error::missing(code, format!("the secret at {self} is empty")));
        }
        Ok(text)
    }

    /// Reads the secret from within a node, without blocking the executor.
    ///
    /// # Errors
    /// As [`SecretRef::read_blocking`].
    pub async fn read(&self, code: &'static str, cx: &Context) -> Result<String> {
        self.read_with(move |this| this.read_blocking(code), cx).await
    }

    /// Like [`SecretRef::read`], for [the address of a server](SecretRef::read_address_blocking).
    ///
    /// # Errors
    /// As [`SecretRef::read_blocking`].
    pub async fn read_address(&self, code: &'static str, cx: &Context) -> Result<String> {
        self.read_with(move |this| this.read_address_blocking(code), cx).await
    }

    async fn read_with(
        &self,
        read: impl FnOnce(&Self) -> Result<String> + Send + 'static,
        cx: &Context,
    ) -> Result<String> {
        match self {
            Self::Env(_) => read(self),
            Self::File(_) => {
                let this = self.clone();
                cx.blocking(move || read(&this)).await
            }
        }
    }
}

/// Returns `environment` with each reference replaced by its secret. Blocks.
///
/// # Errors
/// As [`SecretRef::read_blocking`].
pub fn read_environment(
    environment: &BTreeMap<Text, Text>,
    code: &'static str,
) -> Result<BTreeMap<Text, Text>> {
    let read = |(name, value): (&Text, &Text)| match SecretRef::parse(value) {
        Some(secret) => Ok((name.clone(), secret.read_blocking(code)?.into())),
        None => Ok((name.clone(), value.clone())),
    };
    environment.iter().map(read).collect()
}

/// Reads the secrets that the configs in `workflow` refer to, so that they are masked before a node has used them. The
/// stored state and items of a flow may hold them from an earlier start. Blocks while it reads a file.
pub fn register_secrets_of(workflow: &Workflow) {
    for (index, node) in workflow.nodes().iter().enumerate() {
        let config = workflow.config_of(index);
        for (name, value) in config {
            let Some(roles) = node.registered.roles().entry(name) else { continue };
            drop(roles.visit(value, Some(config), &mut |declared| {
                register_references(declared);
                Ok(())
            }));
        }

        if let Some(scope) = node.config.scope() {
            register_secrets_of(&scope.workflow);
        }
    }
}

fn register_references(declared: DeclaredValue<'_>) {
    let texts: Vec<&str> = match (declared.role, declared.value.as_map()) {
        (Role::Secret | Role::SecretUrl | Role::Database, _) => declared.texts().collect(),
        (Role::Environment, Some(variables)) => {
            variables.values().filter_map(|value| value.as_str()).collect()
        }
        _ => return,
    };

    for secret in texts.into_iter().filter_map(SecretRef::parse) {
        // A pipe would block, and gives its secret only once.
        if matches!(&secret, SecretRef::File(path) if !path.is_file()) {
            continue;
        }

        // The node reports a secret that cannot be read, when it needs it.
        if declared.role == Role::Database {
            drop(secret.read_address_blocking("config.secret"));
        } else {
            drop(secret.read_blocking("config.secret"));
        }
    }
}

impl fmt::Display for SecretRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Env(name) => write!(f, "env:{name}"),
            Self::File(path) => write!(f, "file:{}", path.display()),
        }
    }
}

impl<'de> Deserialize<'de> for SecretRef {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The input may be a literal secret, so the error must not include it.
        Self::parse(&String::deserialize(deserializer)?).ok_or_else(|| {
            serde::de::Error::custom(
                "a secret must be a reference (`env:NAME` or `file:PATH`), not a literal value",
            )
        })
    }
}

impl Serialize for SecretRef {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_secret_drops_a_byte_order_mark_and_one_trailing_line_ending() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let secret = SecretRef::File(file.path().to_owned());
        for (text, expected) in [
            ("s3cret", "s3cret"),
            ("s3cret\n", "s3cret"),
            ("s3cret\r\n", "s3cret"),
            ("\u{feff}s3cret\r\n", "s3cret"),
            (" s3cret \n", " s3cret "),
            ("two\nlines\n\n", "two\nlines\n"),
        ] {
            std::fs::write(file.path(), text).unwrap();
            assert_eq!(secret.read_blocking("test.secret").unwrap(), expected);
        }
        for text in ["", "\n", " \r\n"] {
            std::fs::write(file.path(), text).unwrap();
            assert_eq!(secret.read_blocking("test.secret").unwrap_err().code(), "test.secret");
        }
    }
}
