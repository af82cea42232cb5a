//! The hook through which a test environment replaces or wraps node bodies while a plan is compiled.

use kailash_core::{Result, Text, node::Body};

/// Returns the body of a node. The arguments are the ids from the outermost workflow to the node, and the function that
/// builds its real body. A node whose real body is not built needs none of its services.
pub(crate) type BodyInterceptor = dyn Fn(&[Text], &dyn Fn() -> Result<Body>) -> Result<Body> + Send + Sync;
