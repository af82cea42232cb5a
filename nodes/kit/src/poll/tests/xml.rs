//! Tests polls of services that answer in XML.

use kailash_core::{Value, value};

use super::{Reader, poll};
use crate::testing::flow_context;

/// Returns the new items in the first `answer` to a poll, and the cursor of its next request.
fn first_page(settings: Value, answer: &str) -> (Vec<Value>, Value) {
    let mut reader = Reader::new(poll(settings));
    let (answer, items) = reader.poll.read_answer(answer.into(), &flow_context()).unwrap();
    let step = reader.tracker.take_page(&answer, items, reader.time, &mut reader.state).unwrap();
    (step.new_items, reader.tracker.position().cursor)
}

#[tokio::test]
async fn next_reads_an_attribute_or_the_text_and_the_item_stays_text() {
    let answer = "<Streams><Header nextSequence='9'/><Device/><Device/></Streams>";

    for next in ["Streams.Header['@nextSequence']", "item.split(\"'\")[1]"] {
        let (items, cursor) = first_page(value!({"next": next}), answer);

        assert_eq!(items, [value!(answer)], "{next}");
        assert_eq!(cursor, value!("9"), "{next}");
    }
}

#[tokio::test]
async fn items_are_a_list_for_any_number_of_elements() {
    for (answer, expected) in [
        ("<Orders/>", value!([])),
        ("<Orders><Order id='a'/></Orders>", value!([{"@id": "a"}])),
        ("<Orders><Order id='a'/><Order id='b'/></Orders>", value!([{"@id": "a"}, {"@id": "b"}])),
    ] {
        let (items, _) = first_page(value!({"items": "Orders.Order"}), answer);

        assert_eq!(Value::list(items), expected, "{answer}");
    }
}
