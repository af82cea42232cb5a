//! Nodes that list and search directories.

mod discovery;
mod file_details;
mod file_search;
mod magic;
mod reader;
mod scan;
mod search;
mod summary;
mod watch;

pub(super) use discovery::FileDiscovery;
pub(super) use file_search::FileSearch;
pub(super) use reader::DirectoryReader;
pub(super) use scan::{DirectoryQuery, matches_glob, modified_time};
