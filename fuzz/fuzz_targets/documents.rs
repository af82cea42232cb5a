//! Fuzzes workflow documents: parsing and validation never panic, and a parsed document round-trips through every
//! dialect.

#![no_main]

use std::sync::LazyLock;

use kailash_core::{
    Registry, Value, WorkflowBuilder,
    format::{Syntax, document_of, locate, read, to_text, write},
    workflow::{Dialect, Document},
};
use libfuzzer_sys::fuzz_target;

static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
    let mut registry = Registry::new();
    kailash_nodes::register_all(&mut registry).expect("the catalog registers in an empty registry");
    registry
});

fn check(text: &str, syntax: Syntax) {
    match read(text, syntax) {
        Ok(document) => assert_round_trips(text, syntax, document),
        Err(issues) => {
            for place in issues.0.iter().filter_map(|issue| issue.place.as_deref()) {
                std::hint::black_box(locate(text, syntax, place));
            }
        }
    }
}

fn assert_round_trips(text: &str, syntax: Syntax, document: Document) {
    let dialect = document.dialect;
    let written = write(&document, dialect).expect("a parsed document can be written in its original dialect");
    if syntax == Syntax::Json {
        assert_eq!(Value::from_json(text).ok().as_ref(), Some(&written), "writing loses no data");
    }
    assert_eq!(document_of(&written).as_ref(), Ok(&document), "the written value parses to the same document");
    for output in [Syntax::Json, Syntax::Yaml] {
        let text = match to_text(&document, dialect, output) {
            Ok(text) => text,
            Err(error) if error.code() == "document.limit" => continue,
            Err(error) => panic!("cannot serialize the document: {error}"),
        };
        match read(&text, output) {
            Ok(reparsed) => assert_eq!(reparsed, document, "the text parses to the same document:\n{text}"),
            Err(issues) => panic!("cannot parse the written text: {issues}\n{text}"),
        }
    }
    for other in [Dialect::Own, Dialect::Export, Dialect::Builder] {
        let Ok(value) = write(&document, other) else { continue };
        let reparsed = document_of(&value).expect("the written document parses");
        if other == Dialect::Own {
            let restored = write(&reparsed, dialect).expect("the document can be written in its original dialect");
            assert_eq!(restored, written, "the native dialect loses no data");
        }
        assert_eq!(reparsed.nodes.len(), document.nodes.len());
        assert_eq!(reparsed.connections.len(), document.connections.len());
    }
    if let Err(issues) = WorkflowBuilder::from(document).build(&REGISTRY) {
        for place in issues.0.iter().filter_map(|issue| issue.place.as_deref()) {
            std::hint::black_box(locate(text, syntax, place));
        }
    }
}

fuzz_target!(|bytes: &[u8]| {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    check(text, Syntax::Json);
    check(text, Syntax::Yaml);
});
