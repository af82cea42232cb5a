//! The commands that check, test, describe and convert documents.

pub(crate) mod convert;
pub(crate) mod eval;
pub(crate) mod graph;
pub(crate) mod nodes;
pub(crate) mod probe;
pub(crate) mod resume;
pub(crate) mod schema;
pub(crate) mod test;
pub(crate) mod validate;
