//! The commands that describe the program to a shell and to `man`.

pub(crate) mod completions;
pub(crate) mod man;
