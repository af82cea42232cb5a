//! Translates connections to inputs that have a different native name, or that the SDK does not declare.

use std::collections::HashMap;

use super::{
    SdkNode,
    node_record::{self, SDK_RECORD},
};
use crate::{
    Map, RegisteredType, Text,
    node::Effect,
    workflow::{ConnectionDraft, Document},
};

/// The SDK rules and the native type of each node, by id.
pub(super) type NodeTypesById<'t> = HashMap<Text, (&'t SdkNode, &'t RegisteredType)>;

/// Maps the input of every connection in `document` to its native name.
pub(super) fn translate(document: &mut Document, types: &NodeTypesById<'_>) {
    let mut unknown: Vec<usize> = Vec::new();
    for (index, connection) in document.connections.iter_mut().enumerate() {
        let Some((sdk, registered)) = types.get(&connection.to) else { continue };
        match sdk.input(&connection.input) {
            Some(native_name) => rename(connection, native_name),
            None if is_declared(registered, sdk, &connection.input) => {}
            None => unknown.push(index),
        }
    }
    for index in unknown.iter().copied() {
        let connection = &document.connections[index];
        let Some((sdk, registered)) = types.get(&connection.to) else { continue };
        let node = connection.to.clone();
        let is_only_unknown =
            unknown.iter().filter(|other| document.connections[**other].to == node).count() == 1;
        let has_value = |input: &str| {
            let config = document.nodes.iter().find(|draft| draft.id == node).map(|node| &node.config);
            config.is_some_and(|config| config.get(input).is_some_and(|value| !value.is_null()))
                || document.connections.iter().any(|other| other.to == node && other.input == input)
        };
        match sdk.primary_input().filter(|primary| is_only_unknown && !has_value(primary)) {
            Some(primary) => rename(&mut document.connections[index], primary),
            // A pure node needs no ordering, so the unknown input counts as a mistake, which validation reports.
            None if registered.spec().effect == Effect::Pure => {}
            None => {
                let connection = &mut document.connections[index];
                connection.extra.insert(SDK_RECORD, node_record::for_ordering(&connection.input));
            }
        }
    }
}

fn is_declared(registered: &RegisteredType, sdk: &SdkNode, input: &str) -> bool {
    let ports = &registered.spec().ports;
    input.is_empty() || ports.open_inputs || ports.input(input).is_some() || sdk.restricts(input)
}

fn rename(connection: &mut ConnectionDraft, native_name: &str) {
    let sdk_name = std::mem::replace(&mut connection.input, native_name.into());
    let record: Map = [(Text::from(native_name), sdk_name.into())].into_iter().collect();
    connection.extra.insert(SDK_RECORD, record);
}
