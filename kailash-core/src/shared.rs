//! [`Shared`]: an `Arc` that is quick to compile.

use std::{borrow::Borrow, ops::Deref, sync::Arc};

/// A shared value that is known to be `Send` and `Sync`.
///
/// To prove that of an `Arc<T>`, the compiler visits every type below `T`, and does so again for each future that holds
/// one. Here it proves it once, in [`Shared::new`]. An access costs an indirect call.
pub struct Shared<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Shared<T> {
    /// Moves `value` to the heap.
    pub fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
