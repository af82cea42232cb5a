//! Former names of public items, so that existing programs still compile.
//!
//! Each module here is re-exported by the module that had its names. The compiler warns about the types and methods,
//! but not yet about `pub use` aliases, which traits, enums and tuple structs need.

#[doc(hidden)]
pub(crate) mod root {
    #[deprecated(since = "0.2.0", note = "renamed to `anomaly`")]
    pub use crate::anomaly as detect;
    #[deprecated(since = "0.2.0", note = "renamed to `coordination`")]
    pub use crate::coordination as coordinate;
    #[deprecated(since = "0.2.0", note = "renamed to `resources`")]
    pub use crate::resources as allocate;
    #[deprecated(since = "0.2.0", note = "renamed to `warming`")]
    pub use crate::warming as warm;
}

#[doc(hidden)]
pub(crate) mod monitor {
    #[deprecated(since = "0.2.0", note = "renamed to `failure_detector`")]
    pub use crate::monitor::failure_detector as suspicion;
}
