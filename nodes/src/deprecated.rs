//! Former names of public items, so that existing programs still compile.
//!
//! Each module here is re-exported by the module that had its names. The compiler warns about the types and methods,
//! but not yet about `pub use` aliases, which traits, enums and tuple structs need.

#[doc(hidden)]
pub(crate) mod root {
    #[deprecated(since = "0.2.0", note = "renamed to `ServiceOptions`")]
    pub type Surroundings = crate::ServiceOptions;
    #[cfg(all(feature = "gateway", feature = "http"))]
    #[deprecated(since = "0.2.0", note = "renamed to `http_server`")]
    pub use kailash_nodes_net::http_server as answers;
}
