//! The `kailash` command line, for programs that add their own node types to it.
//!
//! This is a whole program. Its commands `run`, `validate`, `nodes`, `serve`, `worker` and all others know `Shout`:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     kailash::cli::main_with(|registry| {
//!         registry.function("Shout", |text: String| text.to_uppercase())?.pure();
//!         Ok(())
//!     })
//! }
//! ```
//!
//! `kailash new NAME --template node` creates such a project. Every command follows the same conventions:
//!
//! ```text
//! arguments ──> command ──> stdout: the requested data
//!                     └───> stderr: progress, warnings, and errors with file, location and hint
//! exit 0 success · 1 failed or cancelled · 2 refused before anything started
//! ```

#[doc(inline)]
pub use kailash_cli::main;
/// This program adds a node type whose inputs are the fields of a struct:
///
/// ```no_run
/// #[kailash::data]
/// struct Vat {
///     net: f64,
///     rate: f64,
/// }
///
/// fn main() -> std::process::ExitCode {
///     kailash::cli::main_with(|registry| {
///         registry.function("Vat", |Vat { net, rate }: Vat| net * rate)?.pure();
///         Ok(())
///     })
/// }
/// ```
///
#[doc(inline)]
pub use kailash_cli::main_with;
