//! The return types that stage and sink functions may have.

use std::fmt::Display;

/// The return type of a stage function: zero, one or many items, or an error that drops the input item.
pub trait IntoItems {
    /// The type of the emitted items.
    type Item;

    /// Converts the return value into its items.
    ///
    /// # Errors
    /// The error message of the function.
    fn given(self) -> Result<impl Iterator<Item = Self::Item>, String>;
}

impl<T> IntoItems for Option<T> {
    type Item = T;

    fn given(self) -> Result<impl Iterator<Item = T>, String> {
        Ok(self.into_iter())
    }
}

impl<T> IntoItems for Vec<T> {
    type Item = T;

    fn given(self) -> Result<impl Iterator<Item = T>, String> {
        Ok(self.into_iter())
    }
}

impl<G: IntoItems, E: Display> IntoItems for Result<G, E> {
    type Item = G::Item;

    fn given(self) -> Result<impl Iterator<Item = G::Item>, String> {
        self.map_err(|error| error.to_string())?.given()
    }
}

/// The return type of a sink function: `()`, or a `Result` that reports a failure.
pub trait IntoSinkResult {
    /// Converts the return value into a result.
    ///
    /// # Errors
    /// The error message of the function.
    fn taken(self) -> Result<(), String>;
}

impl IntoSinkResult for () {
    fn taken(self) -> Result<(), String> {
        Ok(())
    }
}

impl<E: Display> IntoSinkResult for Result<(), E> {
    fn taken(self) -> Result<(), String> {
        self.map_err(|error| error.to_string())
    }
}
