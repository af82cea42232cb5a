//! The core of Kailash: values, the node contract, workflows, documents, and the interfaces and policies that runs use.
//!
//! This crate depends on no async runtime and does no network I/O.
//!
//! ```text
//! document ──format──> WorkflowBuilder ──validate──> Workflow ──(kailash-runtime)──> plan, run
//!                            │                          │
//!                            └── registry: node types ──┘
//! ```

pub mod artifact;
#[doc(hidden)]
pub mod calendar;
pub mod columns;
mod computed;
#[doc(hidden)]
pub mod duration;
pub mod error;
pub mod event;
pub mod exec;
pub mod expr;
#[doc(hidden)]
pub mod folders;
pub mod format;
#[doc(hidden)]
pub mod frames;
pub mod id;
pub mod import;
#[doc(hidden)]
pub mod json;
#[doc(hidden)]
pub mod locks;
pub mod log;
#[doc(hidden)]
pub mod lru;
mod memory;
pub mod node;
pub mod path_text;
pub mod reading;
mod registry;
pub mod secrets;
mod services;
#[doc(hidden)]
pub mod subflow;
mod sync_box;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[doc(hidden)]
pub mod time_text;
mod trace;
pub mod validate;
mod value;
pub mod version;
pub mod workflow;

pub use error::{Error, ErrorKind, Result, Retry};
pub use event::{Event, RunStatus};
pub use id::{RunId, Step, UnitId};
pub use memory::{MemoryBudget, Reservation};
pub use registry::{
    AsItem, DeclaredValue, FieldRoles, FunctionOptions, FunctionOutput, NodeConfig, NodeFunction, NodeGuard,
    NodeResult, RegisteredType, Registry, nearest,
};
pub use services::{Services, ServicesBuilder};
#[doc(hidden)]
pub use sync_box::SyncBox;
pub use trace::{ResponseSpan, TraceParent};
pub use value::{
    ARRAY_TAG, Array, BYTES_TAG, DEFAULT_MAX_VALUE_BYTES, IntoValue, Kind, List, MAX_DEPTH, Map, Numbers,
    OwnedData, Path, Size, SizeCache, Text, Value, comparison, from_value, memory_of, to_ordered_value,
    to_value,
};
#[doc(hidden)]
pub use value::{data_warnings, order_check};
pub use version::FormatVersion;
pub use workflow::{Workflow, WorkflowBuilder};
