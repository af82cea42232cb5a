//! The body of a publishing node whose only input is its items, and whose only output is their number.

use std::sync::Arc;

use kailash_core::{
    Result, Value,
    node::{Body, Context, Inputs, MAIN_PORT, Outputs, Stage},
};
use kailash_nodes_kit::field::at_item;

use super::{MessagePublisher, PublishStage, with_broker_check};

pub(crate) fn publishing_body<P: MessagePublisher<Defaults: Clone>>(
    publisher: Arc<P>,
    defaults: P::Defaults,
) -> Body {
    let list_publisher = Arc::clone(&publisher);
    let list_defaults = defaults.clone();
    let publish_list = move |mut inputs: Inputs, cx: Context| {
        let publisher = Arc::clone(&list_publisher);
        let messages = inputs.list(MAIN_PORT).and_then(|items| messages_of::<P>(&list_defaults, &items));
        async move {
            let messages = messages?;
            match publisher.publish(&messages, &cx).await?.into_iter().next() {
                Some((index, error)) => Err(at_item(error, index)),
                None => Ok(Outputs::one(messages.len()).into()),
            }
        }
    };
    with_broker_check(Body::future(publish_list), Arc::clone(&publisher)).with_stage(
        move |_: Inputs, _: &Context| {
            Ok(Box::new(PublishStage::new(Arc::clone(&publisher), defaults.clone())) as Box<dyn Stage>)
        },
    )
}

fn messages_of<P: MessagePublisher>(defaults: &P::Defaults, items: &[Value]) -> Result<Vec<P::Message>> {
    let messages = items.iter().map(|item| P::from_value(defaults, item));
    messages.enumerate().map(|(index, message)| message.map_err(|error| at_item(error, index))).collect()
}
