//! What the text of a parameter is written in, which decides how a value enters it.

use crate::{RegisteredType, node::Role, registry::FieldRoles, secrets::Secrecy};

/// The names without a role that take a secret reference, although they do not suggest a secret.
const SECRET_PARAMETERS: [&str; 3] = ["auth", "connection_string", "environment"];

/// The syntax of a parameter's text. In a document of format 2.0, it decides what `{{ }}` and `vars` do there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TextSyntax {
    /// Ordinary text, in which a value is written out.
    Plain,
    /// A URL. A value is percent-encoded as one segment of the path, or as one part of the query.
    Url,
    /// A file path. A value of the item must be a single level.
    Levels,
    /// A topic or a filter for topics. A value of the item must be a single level, and no wildcard.
    Topic,
    /// A glob pattern. A value of the item must be a single level, and matches only itself.
    Pattern,
    /// A SQL statement. A value becomes `?`, and is passed in a list.
    Sql {
        /// The input that takes the list.
        parameters: &'static str,
    },
    /// An expression, which reads `vars` without braces.
    Expression,
    /// A template that the node renders itself. Its tags can read `vars`.
    Template,
    /// Maps, such as messages or targets, in which a URL, a path or a topic is known by its [name](Self::of_name).
    Entries,
    /// Code or a nested document, which stays as it is written.
    Verbatim,
}

impl TextSyntax {
    /// Returns the syntax that a parameter called `name` usually has. It applies to those without a [`Role`].
    #[must_use]
    pub fn of_name(name: &str) -> Self {
        match name {
            "url" | "base_url" | "endpoint" | "resource" => Self::Url,
            "file_path" | "folder" | "directory_path" | "topic" => Self::Levels,
            "services" | "targets" => Self::Entries,
            "expression" | "condition" => Self::Expression,
            "template" => Self::Template,
            "code" | "processing_code" | "transformations" | "workflow" | "workflow_dict" => Self::Verbatim,
            _ => Self::Plain,
        }
    }
}

/// What is known about a parameter or an entry in it: its role, or else what its name suggests.
#[derive(Clone, Copy)]
pub(super) struct FieldSyntax<'t> {
    pub(super) text: TextSyntax,
    /// Whether the field, or one around it, takes references to secrets.
    pub(super) takes_secret: bool,
    is_static: bool,
    roles: Option<&'t FieldRoles>,
}

impl<'t> FieldSyntax<'t> {
    pub(super) fn of_parameter(registered: &'t RegisteredType, name: &str) -> Self {
        let is_static = registered.is_static(name);
        let role = registered.role(name);
        // A node resolves no reference in an input, which a caller could set, unless it says so.
        let takes_secret = if is_static { takes_secret(role, name) } else { role == Some(Role::SecretUrl) };
        Self { text: registered.syntax(name), takes_secret, is_static, roles: registered.roles().entry(name) }
    }

    /// Returns the syntax of an input that is nothing but a text of this kind.
    pub(super) fn of_input(text: TextSyntax) -> Self {
        Self { text, takes_secret: false, is_static: false, roles: None }
    }

    /// Returns the syntax of the entry `name` of a map in this field.
    pub(super) fn entry(self, name: &str) -> Self {
        let roles = self.roles.and_then(|roles| roles.entry(name));
        let role = roles.and_then(FieldRoles::role);
        let text = match role {
            Some(role) => role.syntax(),
            None => self.guess_entry(name),
        };
        let takes_secret = self.is_static && (self.takes_secret || takes_secret(role, name));
        Self { text, takes_secret, roles, ..self }
    }

    fn guess_entry(self, name: &str) -> TextSyntax {
        match (self.text, TextSyntax::of_name(name)) {
            (TextSyntax::Plain | TextSyntax::Entries | TextSyntax::Levels, usual) if self.is_static => usual,
            (outer, _) if self.is_static => outer,
            (TextSyntax::Entries, usual @ (TextSyntax::Url | TextSyntax::Levels)) => usual,
            _ => TextSyntax::Plain,
        }
    }
}

fn takes_secret(role: Option<Role>, name: &str) -> bool {
    role.is_some_and(Role::takes_secret)
        || SECRET_PARAMETERS.contains(&name)
        || Secrecy::of(name) >= Secrecy::Likely
}
