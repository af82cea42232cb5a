//! Turns the outcome of a command into its exit status.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use crate::terminal::{
    refusal::Refusal,
    term::{TermPainter, err},
};

/// The exit status of a command that was refused before it started anything.
pub(crate) const EXIT_REFUSED: u8 = 2;

/// Returns `code`, unless printing failed with an error other than a broken pipe.
pub(crate) fn exit_with(printed: anyhow::Result<()>, code: ExitCode) -> anyhow::Result<ExitCode> {
    match printed {
        Err(error) if !is_broken_pipe(&error) => Err(error),
        _ => Ok(code),
    }
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let io = error.chain().find_map(|cause| cause.downcast_ref::<io::Error>());
    io.is_some_and(|io| io.kind() == io::ErrorKind::BrokenPipe)
}

/// Reports an error and returns its exit status. A broken pipe (`kailash nodes | head -1`) counts as success.
pub(crate) fn report_error(error: &anyhow::Error) -> ExitCode {
    if let Some(refusal) = error.downcast_ref::<Refusal>() {
        return match refusal.print() {
            Ok(()) => ExitCode::from(EXIT_REFUSED),
            Err(_) => ExitCode::FAILURE,
        };
    }
    if is_broken_pipe(error) {
        return ExitCode::SUCCESS;
    }
    let written = writeln!(err(), "{}: {error:#}", TermPainter::stderr().red("error"));
    // If stderr is closed too, only the exit status reports the failure.
    drop(written);
    ExitCode::FAILURE
}
