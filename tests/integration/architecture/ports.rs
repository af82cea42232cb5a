//! Forbids node types to address a port by a bare number, which would have to match the order of its declaration.

use super::sources;

/// The calls whose first argument is the position of a port.
const CALLS: [&str; 17] = [
    "inputs.get(",
    "inputs.take(",
    "inputs.set(",
    "inputs.value(",
    "inputs.text(",
    "inputs.bool(",
    "inputs.int(",
    "inputs.number(",
    "inputs.list(",
    "inputs.map(",
    "inputs, ",
    "outputs.get(",
    "outputs.set(",
    "outputs.take(",
    "out.emit(",
    "out.emit_columns(",
    "out.push(",
];

#[test]
fn node_types_address_their_ports_by_name() {
    let mut found = Vec::new();
    for (path, text) in sources("nodes").iter().filter(|(path, _)| !path.contains("test")) {
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        for call in CALLS {
            let is_numbered = |after: &&str| after.starts_with(|first: char| first.is_ascii_digit());
            found.extend(product.split(call).skip(1).filter(is_numbered).map(|_| format!("{path}: {call}")));
        }
    }
    assert!(found.is_empty(), "declare the ports with `ports!`, and use their names: {found:#?}");
}
