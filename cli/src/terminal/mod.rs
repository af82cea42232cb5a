//! What commands share to read their arguments, print their results, and end.

pub(crate) mod exit;
pub(crate) mod file;
pub(crate) mod json_output;
pub(crate) mod logs;
pub(crate) mod output_option;
pub(crate) mod params;
pub(crate) mod refusal;
pub(crate) mod signals;
pub(crate) mod term;
pub(crate) mod text;
pub(crate) mod time_argument;
pub(crate) mod warning;
