//! What a program adds to the command line through [`main_with`](crate::main_with): its node types and its name.

use std::{path::PathBuf, sync::OnceLock};

use kailash_core::{Error, Registry, Result, path_text, validate::Issue};

use crate::terminal::refusal::Refusal;

/// Set before the command starts and never changed, like the arguments of the process.
static INSTALLED: OnceLock<CustomTool> = OnceLock::new();

/// A program that offers the command line with its own node types.
pub(crate) struct CustomTool {
    /// The file name by which the program was started.
    pub(crate) name: String,
    /// The built-in types and the program's own.
    pub(crate) registry: Registry,
}

impl CustomTool {
    /// Lets `register` add to the built-in types, and makes the result the registry of every command.
    pub(crate) fn install(register: impl FnOnce(&mut Registry) -> Result<()>) -> Result<(), Refusal> {
        let mut registry = kailash_nodes::catalog();
        register(&mut registry).map_err(|error| registration_refusal(&error))?;
        let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
        let name = program.file_name().and_then(|name| name.to_str()).unwrap_or("kailash").to_owned();
        let installed = INSTALLED.set(Self { name, registry });
        installed.map_err(|_| Error::internal("`main_with` was called twice in one process").into())
    }

    /// Returns `None` in the `kailash` program itself.
    pub(crate) fn installed() -> Option<&'static Self> {
        INSTALLED.get()
    }
}

/// Returns the words that start a subcommand of this program.
pub(crate) fn own_command(group: &str, name: &str) -> std::io::Result<Vec<String>> {
    Ok(vec![path_text::encode(&std::env::current_exe()?).into_owned(), group.into(), name.into()])
}

/// Blames the program, because its user would otherwise look for the mistake in the document.
fn registration_refusal(error: &Error) -> Refusal {
    let mut issue = Issue::from_error(error);
    issue.message = format!("cannot register the node types of this program: {}", issue.message);
    issue.hint.get_or_insert_with(|| "correct the closure that the program passes to `main_with`".to_owned());
    Refusal::from_issue(issue)
}

#[cfg(test)]
mod tests {
    use std::process::ExitCode;

    use super::CustomTool;
    use crate::terminal::exit::report_error;

    #[test]
    fn registration_error_is_a_refusal_and_installs_nothing() {
        let refusal = CustomTool::install(kailash_nodes::register_all).unwrap_err();
        let issue = &refusal.issues[0];
        assert_eq!(issue.code, "registry.duplicate");
        assert!(issue.message.starts_with("cannot register the node types of this program: node type `"));
        assert!(issue.hint.is_some());
        assert!(CustomTool::installed().is_none());
        assert_eq!(report_error(&refusal.into()), ExitCode::from(2));
    }
}
