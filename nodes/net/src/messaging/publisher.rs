//! The publisher trait and the stream stage that the publishing nodes share.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Value,
    node::{Body, Context, Emit, Inputs, Item, Outputs, Stage},
};

/// The index and the error of a rejected message. The other messages of its batch were published.
pub(crate) type RejectedMessage = (usize, Error);

/// Builds messages and publishes them to a broker.
#[async_trait]
pub(crate) trait MessagePublisher: Send + Sync + 'static {
    /// Defaults for the fields that a message does not set.
    type Defaults: Send + Sync;
    /// A message that is ready to send.
    type Message: Send + Sync;

    /// The error code for invalid content.
    const ERROR_CODE: &str;

    /// Builds a message from `content` and the defaults.
    fn from_content(defaults: &Self::Defaults, content: Value) -> Result<Self::Message> {
        Self::from_value(defaults, &content)
    }

    /// Builds the message that `item` describes.
    fn from_value(defaults: &Self::Defaults, item: &Value) -> Result<Self::Message>;

    /// Builds the message for a stream item.
    fn from_item(defaults: &Self::Defaults, item: &Item) -> Result<Self::Message> {
        Self::from_value(defaults, &item.value)
    }

    /// Publishes `messages`. Returns the rejected ones, which must not be retried.
    ///
    /// # Errors
    /// Fails if the batch as a whole cannot be published.
    async fn publish(&self, messages: &[Self::Message], cx: &Context) -> Result<Vec<RejectedMessage>>;

    /// Checks that the broker can be reached, without publishing anything.
    ///
    /// # Errors
    /// Why it cannot.
    async fn check_peer(&self, cx: &Context) -> Result<()>;
}

/// Lets a flow watch the broker of `publisher`.
pub(crate) fn with_broker_check<P: MessagePublisher>(body: Body, publisher: Arc<P>) -> Body {
    body.with_peer_check(move |cx| {
        let publisher = Arc::clone(&publisher);
        async move { publisher.check_peer(&cx).await }
    })
}

/// Builds the messages of a node: one from the input `content`, or one for each item of the input `messages`.
///
/// # Errors
/// Kind `Invalid`, code [`MessagePublisher::ERROR_CODE`], unless exactly one of the inputs is set; the error of an
/// invalid message.
pub(crate) fn messages_from_inputs<P: MessagePublisher>(
    defaults: &P::Defaults,
    inputs: &mut Inputs,
    (content, content_name): (usize, &str),
    messages: usize,
) -> Result<Vec<P::Message>> {
    let has_list = inputs.get(messages).is_some_and(|messages| !messages.is_null());
    match (inputs.take(content), has_list) {
        (Some(content), false) => Ok(vec![P::from_content(defaults, content)?]),
        (None | Some(Value::Null), true) => parse_messages::<P>(defaults, &inputs.list(messages)?),
        (Some(_), true) => Err(Error::invalid(
            P::ERROR_CODE,
            format!("`{content_name}` and `messages` are mutually exclusive"),
        )),
        (None, false) => Err(Error::invalid(P::ERROR_CODE, "there is nothing to publish")
            .with_hint(format!("set `{content_name}` or `messages`"))),
    }
}

/// Builds the messages that `items` describe. An error without a location gets the index of its item.
fn parse_messages<P: MessagePublisher>(defaults: &P::Defaults, items: &[Value]) -> Result<Vec<P::Message>> {
    let messages = items.iter().enumerate().map(|(index, item)| {
        P::from_value(defaults, item).map_err(|error| match error.place() {
            Some(_) => error,
            None => error.at(format!("messages[{index}]")),
        })
    });
    messages.collect()
}

/// The stage of a publishing node. It publishes each batch before it accepts the next, and reports invalid items as
/// failed.
pub(crate) struct PublishStage<P: MessagePublisher> {
    publisher: Arc<P>,
    defaults: P::Defaults,
    published: usize,
}

impl<P: MessagePublisher> PublishStage<P> {
    pub(crate) fn new(publisher: Arc<P>, defaults: P::Defaults) -> Self {
        Self { publisher, defaults, published: 0 }
    }
}

#[async_trait]
impl<P: MessagePublisher> Stage for PublishStage<P> {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let mut messages = Vec::with_capacity(items.len());
        let mut sent = Vec::with_capacity(items.len());
        let mut failed = Vec::new();
        for item in items {
            match P::from_item(&self.defaults, &item) {
                Ok(message) => {
                    messages.push(message);
                    sent.push(item);
                }
                Err(error) => failed.push((item, error)),
            }
        }
        let rejected = self.publisher.publish(&messages, cx).await?;
        self.published += messages.len() - rejected.len();
        failed.extend(rejected.into_iter().map(|(index, error)| (sent[index].clone(), error)));
        // Report them only now: a batch that fails is retried, and they would be counted twice.
        for (item, error) in failed {
            out.leave_out(item, error).await?;
        }
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::one(self.published))
    }
}
