//! The `RESTClient` node: resources below a base URL, with pagination.

mod client;
mod link;
mod pages;
mod pagination;
mod paginator;
mod path;
mod sdk_metadata;

pub use client::RestClient;
pub use pagination::{PageKind, Pagination};
