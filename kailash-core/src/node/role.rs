//! What a field of a config or an input names. The guards of a host read this instead of lists of node types.

use schemars::{Schema, transform::Transform};
use serde::{Deserialize, Serialize};

use super::TextSyntax;

/// The key under which the schema of a node type states the role of a field.
pub(crate) const ROLE_KEY: &str = "x-role";

/// What the text of a field or an input is.
///
/// The role decides what the node policy checks, how a value of an item is escaped, whether a key with the scope
/// `execute` may set the input, and what is masked. It applies to a text, and to each text of a list.
///
/// An input declares it in [`ports!`](crate::ports). A field of the config declares it with an attribute, at any depth:
///
/// ```
/// use kailash_core::node::Role;
///
/// #[derive(serde::Deserialize, schemars::JsonSchema)]
/// struct Scale {
///     #[schemars(transform = Role::ReadFile)]
///     calibration: String,
/// }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Role {
    /// Plain data, which names nothing outside the node.
    Data,
    /// An expression.
    Expression,
    /// A template that the node renders.
    Template,
    /// A nested document or a text in another language, in which `{{` starts no tag.
    Verbatim,
    /// Code that the node executes.
    Code,
    /// A SQL statement.
    Sql {
        /// The input that takes the values of its tags.
        #[serde(skip)]
        parameters: &'static str,
    },
    /// A statement in another language, such as GraphQL, in which `{{` starts no tag.
    Statement,
    /// A choice of the data or the service that the node reaches, such as a collection or a model.
    Selector,

    /// A file or a folder that the node reads.
    ReadFile,
    /// A file or a folder that the node creates, changes or deletes.
    WriteFile,
    /// A certificate or a key for TLS, whose content the node never gives away.
    TlsFile,
    /// The same, relative to the working directory of the process instead of the folder of the nodes.
    ProcessTlsFile,
    /// A file that is read while the document is built, relative to the document's folder.
    DocumentFile,
    /// A file or a folder with code. It is read unless the field `artifact` is set beside it.
    CodeFile,
    /// A folder that code may use as a whole, also for writing if the field `writable` is set beside it.
    SharedFolder,
    /// A device file.
    Device,
    /// A glob pattern for files.
    Pattern,

    /// A topic of a broker, or a filter for topics.
    Topic,
    /// An address of an e-mail or of another message.
    Recipient,

    /// A URL that the node connects to.
    Url,
    /// A URL, or a reference to a secret that is one.
    SecretUrl,
    /// A path below a URL of the node.
    UrlPath,
    /// The URL of a server, into which vars are put as they are.
    Server,
    /// Servers as `host:port`, separated by commas.
    Servers {
        /// The port of a server that names none.
        default_port: u16,
    },
    /// A host that code may connect to: a name or `*.domain`, with or without a port.
    HostPattern,
    /// An address on which the node listens.
    Listen,
    /// The address or the serial port of a machine that the node reads.
    Machine {
        /// The port of an address that names none.
        default_port: Option<u16>,
    },
    /// The address or the serial port of a machine that the node writes to.
    ControlledMachine {
        /// The port of an address that names none.
        default_port: Option<u16>,
    },
    /// A connection string, or a reference to a secret that is one. With the field `read_only` beside it, it is only read.
    Database,

    /// A program that the node starts. In a list, the other words are its arguments.
    Command,
    /// A virtual environment, whose interpreter the node starts.
    Interpreter,
    /// Whether code runs in the sandbox, which it does only with the value `restricted`.
    Sandbox,
    /// The variables of a process, whose values may be references to secrets.
    Environment,
    /// The address space of a Python process in MiB, or 0 for no limit.
    PythonMemory,
    /// The seconds that a call of Python may take.
    PythonTimeout,

    /// A secret, or a reference to one.
    Secret,
}

impl Role {
    /// Returns what a field of this role names, in one word. Returns `None` if it names nothing outside its node.
    #[must_use]
    pub fn noun(self) -> Option<&'static str> {
        Some(match self {
            Self::Data | Self::Expression | Self::Template | Self::Verbatim => return None,
            Self::Code => "code",
            Self::Sql { .. } | Self::Statement => "statement",
            Self::Selector => "selector",
            Self::ReadFile
            | Self::WriteFile
            | Self::TlsFile
            | Self::ProcessTlsFile
            | Self::DocumentFile
            | Self::CodeFile
            | Self::SharedFolder
            | Self::Device => "file",
            Self::Pattern => "pattern",
            Self::Topic => "topic",
            Self::Recipient => "recipient",
            Self::Url
            | Self::SecretUrl
            | Self::UrlPath
            | Self::Server
            | Self::Servers { .. }
            | Self::HostPattern
            | Self::Listen
            | Self::Machine { .. }
            | Self::ControlledMachine { .. }
            | Self::Database => "address",
            Self::Command | Self::Interpreter | Self::Sandbox | Self::Environment => "command",
            Self::PythonMemory | Self::PythonTimeout => "limit",
            Self::Secret => "secret",
        })
    }

    /// Returns whether a caller who sets such an input chooses what the node reaches. A pattern only narrows a folder,
    /// and a secret is the caller's own.
    #[must_use]
    pub fn chooses_target(self) -> bool {
        self.noun().is_some() && !matches!(self, Self::Pattern | Self::Secret)
    }

    /// Returns whether a secret var may be the value of a static field.
    pub(crate) fn takes_secret(self) -> bool {
        matches!(self, Self::Secret | Self::SecretUrl | Self::Database | Self::Environment)
    }

    /// Returns how a value enters a text of this role.
    pub(crate) fn syntax(self) -> TextSyntax {
        match self {
            Self::Expression => TextSyntax::Expression,
            Self::Template => TextSyntax::Template,
            Self::Verbatim | Self::Code | Self::Statement => TextSyntax::Verbatim,
            Self::Sql { parameters } => TextSyntax::Sql { parameters },
            Self::Pattern => TextSyntax::Pattern,
            Self::Topic => TextSyntax::Topic,
            Self::Url | Self::SecretUrl | Self::UrlPath => TextSyntax::Url,
            _ if self.noun() == Some("file") => TextSyntax::Levels,
            _ => TextSyntax::Plain,
        }
    }

    /// Returns the role as a schema states it.
    pub(crate) fn to_json(self) -> serde_json::Value {
        serde_json::json!(self)
    }
}

impl Transform for Role {
    fn transform(&mut self, schema: &mut Schema) {
        schema.insert(ROLE_KEY.to_owned(), self.to_json());
    }
}
