//! Tests of workflows: faked nodes, failures on demand, a clock that jumps over waits, and snapshots of whole runs.
//!
//! Start at [`WorkflowTest`].
//!
//! ```
//! use std::time::Duration;
//!
//! use kailash::{Registry, WorkflowBuilder, format, testing::WorkflowTest, value};
//!
//! let document = r#"
//! format: "1.0"
//! name: reminder
//! nodes:
//!   read: {type: JSONReader, config: {file_path: order.json}}
//!   wait: {type: Delay, config: {seconds: 2592000}}
//!   save: {type: JSONWriter, config: {file_path: reminder.json}}
//! connections:
//!   - {from: read.data, to: wait.data}
//!   - {from: wait.data, to: save.data}
//! "#;
//! let mut registry = Registry::new();
//! kailash::register_all(&mut registry)?;
//! let workflow = WorkflowBuilder::from(format::read(document, format::Syntax::Yaml)?).build(&registry)?;
//!
//! let run = WorkflowTest::new(&workflow)
//!     .fake("read", value!({"data": {"order": 7}}))
//!     .fake("save", value!({}))
//!     .run()?;
//!
//! assert!(run.error().is_none());
//! assert_eq!(run.elapsed(), Duration::from_secs(30 * 86_400));
//! assert_eq!(run.calls("save")[0].get("data"), Some(&value!({"order": 7})));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[doc(inline)]
pub use kailash_testing::{TestRun, WorkflowTest};
