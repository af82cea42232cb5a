//! Causal tokens. That of the service belongs to one collection, and a node without `collection` uses several.

use std::collections::BTreeMap;

use kailash_core::{Result, Text};

use super::invalid_input;

/// The most collections of a token, which is the most that a cluster has.
const MAX_COLLECTIONS: usize = 256;

/// A token for each collection. The text form is `COLLECTION:TOKEN,...`, or the bare token of a named collection, which
/// the HTTP API takes too.
#[derive(Clone, Debug, Default)]
pub(super) struct CausalTokens(BTreeMap<Text, Text>);

impl CausalTokens {
    pub(super) fn parse(text: &str, named: Option<&Text>) -> Result<Self> {
        if let Some(name) = named.filter(|_| !text.contains(':')) {
            return Ok(Self([(name.clone(), text.into())].into()));
        }
        let parts = text.split_terminator(',').take(MAX_COLLECTIONS + 1);
        let tokens: Option<Vec<(Text, Text)>> =
            parts.map(|part| part.split_once(':').map(|(name, token)| (name.into(), token.into()))).collect();
        match tokens {
            Some(tokens) if tokens.len() <= MAX_COLLECTIONS => Ok(Self(tokens.into_iter().collect())),
            _ => Err(invalid_input(
                "token",
                "the token is malformed, or belongs to a named collection",
                "pass the token of an earlier node unchanged, with the same `collection`",
            )),
        }
    }

    pub(super) fn get(&self, collection: &str) -> Option<&Text> {
        self.0.get(collection)
    }

    pub(super) fn collections(&self) -> impl Iterator<Item = &Text> {
        self.0.keys()
    }

    /// Replaces the token of `collection`. That of a strong one is empty, and still makes causal reads wait for it.
    pub(super) fn set(&mut self, collection: Text, token: Text) {
        self.0.insert(collection, token);
    }

    pub(super) fn format(&self, named: Option<&Text>) -> Text {
        if let Some(name) = named {
            return self.get(name).cloned().unwrap_or_default();
        }
        self.0.iter().map(|(name, token)| format!("{name}:{token}")).collect::<Vec<_>>().join(",").into()
    }
}
