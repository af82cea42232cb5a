//! Locates the Python interpreter and probes its version and library paths.

use std::ffi::OsStr;
use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use kailash_nodes_kit::python_settings::PythonSettings;
use serde::Deserialize;
use tokio::process::Command;

use super::PythonError;

const PROBE: &str = include_str!("probe.py");
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_VERSION: (u32, u32) = (3, 9);

/// An interpreter, as reported by the probe script.
#[derive(Debug, Deserialize)]
pub(crate) struct Interpreter {
    /// The actual executable, not a wrapper script on the `PATH`. A symlink is not resolved, because its location
    /// identifies a virtual environment.
    pub(super) executable: PathBuf,
    /// Major and minor version.
    version: (u32, u32),
    /// The files and directories it reads its modules and libraries from.
    pub(crate) readable: Vec<PathBuf>,
    /// The modules that the sandbox needs and this interpreter lacks.
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only the sandbox uses it"))]
    pub(super) lacking: Vec<String>,
}

/// Runs the probe script once in the configured interpreter.
///
/// # Errors
///
/// [`PythonError::NoInterpreter`] if the interpreter is missing, does not respond or is too old.
pub(crate) async fn find(settings: &PythonSettings) -> Result<Interpreter, PythonError> {
    let program = settings.interpreter.as_deref().map_or(OsStr::new("python3"), |path| path.as_os_str());
    let unusable =
        |reason: String| PythonError::NoInterpreter { hint: format!("`{}` {reason}", program.display()) };
    let run = Command::new(program)
        .args(["-I", "-B", "-c", PROBE])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = match tokio::time::timeout(PROBE_TIMEOUT, run).await {
        Ok(Ok(output)) => output,
        Ok(Err(error)) if error.kind() == io::ErrorKind::NotFound => {
            return Err(unusable(
                "was not found; install Python 3.9 or later, or set the interpreter".into(),
            ));
        }
        Ok(Err(error)) => return Err(unusable(format!("cannot be run: {error}"))),
        Err(_) => return Err(unusable(format!("did not respond within {PROBE_TIMEOUT:?}"))),
    };
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let last = stderr.lines().last().unwrap_or_default();
        return Err(unusable(format!("failed with {}: {last}", output.status)));
    }
    let response = output.stdout.trim_ascii_end().rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    let mut interpreter: Interpreter = serde_json::from_slice(response)
        .map_err(|error| unusable(format!("returned invalid probe output: {error}")))?;
    if interpreter.version < MIN_VERSION {
        let (major, minor) = interpreter.version;
        return Err(unusable(format!("is Python {major}.{minor}; 3.9 or later is needed")));
    }
    if !interpreter.executable.is_absolute() {
        return Err(unusable("does not report its executable; set the interpreter to its full path".into()));
    }
    // An editable install puts a whole project on the module path, and the data folder may be in it.
    interpreter.readable.retain(|path| {
        let resolved = path.canonicalize().unwrap_or_else(|_| path.clone());
        let holds_closed = settings.closed.iter().any(|closed| closed.starts_with(&resolved));
        if holds_closed {
            tracing::warn!(
                target: "kailash_nodes::code::python::interpreter",
                path = %path.display(),
                "restricted Python cannot import from a folder that contains protected files"
            );
        }
        !holds_closed
    });
    tracing::debug!(
        target: "kailash_nodes::code::python::interpreter",
        executable = %interpreter.executable.display(),
        "found the python interpreter"
    );
    Ok(interpreter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn module_folder_containing_a_closed_path_is_not_readable() {
        let all = find(&PythonSettings::default()).await.unwrap().readable;
        let folder = all.iter().find(|path| path.is_dir()).unwrap();
        let closed = vec![folder.canonicalize().unwrap().join("data")];
        let remaining = find(&PythonSettings { closed, ..PythonSettings::default() }).await.unwrap().readable;
        assert!(!remaining.contains(folder) && !remaining.is_empty(), "{remaining:?}");
    }
}
