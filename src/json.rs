//! Lenient JSON serialization of values: NaN and infinite numbers become null.

#[doc(inline)]
pub use kailash_core::json::Lenient;
