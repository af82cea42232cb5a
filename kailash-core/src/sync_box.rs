//! [`SyncBox`]: a box that saves compile time.

use std::{
    borrow::BorrowMut,
    ops::{Deref, DerefMut},
    panic::{RefUnwindSafe, UnwindSafe},
};

/// A box whose content is known to be `Send` and `Sync`.
///
/// To prove that of a `Box<T>`, the compiler visits every type below `T`, and does so again for each future that refers
/// to one. Here it proves it once, in [`SyncBox::new`]. An access costs an indirect call.
pub struct SyncBox<T>(Box<dyn BorrowMut<T> + Send + Sync>);

impl<T: Send + Sync + 'static> SyncBox<T> {
    /// Moves `value` to the heap.
    pub fn new(value: T) -> Self {
        Self(Box::new(value))
    }
}

impl<T> Deref for SyncBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}

impl<T> DerefMut for SyncBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        (*self.0).borrow_mut()
    }
}

impl<T: UnwindSafe> UnwindSafe for SyncBox<T> {}
impl<T: RefUnwindSafe> RefUnwindSafe for SyncBox<T> {}
