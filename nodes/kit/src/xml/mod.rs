//! Reads the text of XML documents into values, for `XMLParser` and for polls.

mod builder;
mod document;
mod selector;

pub use self::{
    builder::{KeptAttribute, ValueBuilder, ValueShape},
    document::{place_of, read},
    selector::ElementSelector,
};
