//! Typed filters and orders, built from the field constants of a model.

use std::{marker::PhantomData, ops::Not};

use kailash_core::{Map, Text, Value};

use super::Comparable;

/// A field of the model `M` with the type `T`. The derive declares one for each field, such as `Product::PRICE`.
pub struct Field<M, T> {
    name: &'static str,
    types: PhantomData<fn() -> (M, T)>,
}

impl<M, T> Field<M, T> {
    /// Refers to the field `name`. A query checks it against the schema.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self { name, types: PhantomData }
    }

    /// The field has no value.
    #[must_use]
    pub fn is_null(&self) -> Filter<M> {
        self.compare("eq", Value::Null)
    }

    fn compare(&self, operator: &str, operand: Value) -> Filter<M> {
        Filter::new(self.name, entry(operator, operand).into())
    }
}

macro_rules! comparisons {
    ($($(#[$doc:meta])* $name:ident)*) => {$(
        $(#[$doc])*
        #[must_use]
        pub fn $name(&self, value: T::Operand<'_>) -> Filter<M> {
            self.compare(stringify!($name), T::operand(value))
        }
    )*};
}

impl<M, T: Comparable> Field<M, T> {
    comparisons! {
        /// The field equals `value`.
        eq
        /// The field differs from `value`, or is null.
        ne
        /// The field is less than `value`.
        lt
        /// The field is at most `value`.
        lte
        /// The field is greater than `value`.
        gt
        /// The field is at least `value`.
        gte
    }

    /// The field equals one of `values`.
    #[must_use]
    pub fn is_in<'a>(&self, values: impl IntoIterator<Item = T::Operand<'a>>) -> Filter<M> {
        self.compare("in", values.into_iter().map(T::operand).collect())
    }

    /// Sorts by the field, with null first.
    #[must_use]
    pub fn asc(&self) -> Order<M> {
        Order(self.name.into(), PhantomData)
    }

    /// Sorts by the field from the highest value, with null last.
    #[must_use]
    pub fn desc(&self) -> Order<M> {
        Order(format!("-{}", self.name).into(), PhantomData)
    }
}

impl<M, T: for<'a> Comparable<Operand<'a> = &'a str>> Field<M, T> {
    /// The text starts with `prefix`. Case matters, and there are no wildcards.
    #[must_use]
    pub fn starts_with(&self, prefix: &str) -> Filter<M> {
        self.compare("starts_with", prefix.into())
    }

    /// The text contains `part`. Case matters, and there are no wildcards.
    #[must_use]
    pub fn contains(&self, part: &str) -> Filter<M> {
        self.compare("contains", part.into())
    }
}

/// A condition on the records of `M`. `!filter` selects exactly the other records.
pub struct Filter<M>(pub(super) Map, PhantomData<fn() -> M>);

impl<M> Filter<M> {
    fn new(name: &str, value: Value) -> Self {
        Self(entry(name, value), PhantomData)
    }

    /// Both conditions hold.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        self.combine("$and", other)
    }

    /// At least one condition holds.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        self.combine("$or", other)
    }

    /// A chain becomes one list, because the depth of a filter is limited.
    fn combine(self, operator: &str, other: Self) -> Self {
        let parts = [self.0, other.0].into_iter().flat_map(|mut filter| {
            filter
                .remove(operator)
                .and_then(|parts| parts.into_list().ok())
                .unwrap_or_else(|| vec![filter.into()])
        });
        Self::new(operator, parts.collect())
    }
}

impl<M> Not for Filter<M> {
    type Output = Self;

    fn not(self) -> Self {
        Self::new("$not", self.0.into())
    }
}

impl<M> Clone for Filter<M> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

/// One criterion of the order of the records of `M`.
pub struct Order<M>(pub(super) Text, PhantomData<fn() -> M>);

fn entry(name: &str, value: Value) -> Map {
    [(name.into(), value)].into_iter().collect()
}
