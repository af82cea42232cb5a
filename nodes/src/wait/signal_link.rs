//! `SignalLink`: makes the link with which a person answers a `SignalWait` of the same run.

use kailash_core::{
    Error, Kind, Result, Text,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{
    seconds::{SECOND, Seconds},
    signal_link::{LinkHostSlot, Question},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::signal_wait::check_signal_name;

/// The link carries its question and its answers, and mail programs break links of several thousand characters.
const MAX_QUESTION_BYTES: usize = 600;
const MAX_ANSWERS: usize = 8;
const MAX_ANSWER_BYTES: usize = 60;

/// Makes a link to a page with a question and a button for each answer. The answer is sent to the run as a signal.
///
/// The link works once, until it expires. It is signed only in the message that `SendEmail` or `HTTPRequest` sends in
/// the same run, so outputs, journals and logs hold a form of it that permits nothing.
#[derive(Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SignalLink {
    /// The name of the signal, for which a `SignalWait` of this run waits.
    #[schemars(transform = Role::Data)]
    signal_name: Text,
    /// The texts of the buttons, at most 8. The one that is pressed is the value of the signal.
    #[serde(default = "default_answers")]
    #[schemars(transform = Role::Data)]
    answers: Vec<Text>,
    /// How long the link works, such as `8h`.
    expires: Seconds,
}

fn default_answers() -> Vec<Text> {
    vec!["Approve".into(), "Reject".into()]
}

ports! {
    inputs In {
        QUESTION as Data: required(Kind::Text, "What the page asks, in at most 600 bytes."),
    }
    outputs Out {
        URL: new(Kind::Text, "The link, to be put into a message as it is."),
    }
}

impl NodeType for SignalLink {
    fn spec() -> Spec {
        let spec =
            Spec::new("SignalLink", "operations", "Makes a link with which a person answers the run once.")
                .ports(In)
                .ports(Out)
                .effect(Effect::Effectful)
                .host_local();
        // A link that is made twice answers the same wait, so only one of the two can be used.
        Spec { honours_key: true, ..spec }
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        check_signal_name(&self.signal_name)?;
        self.expires.positive("expires")?;

        let is_unfit = |answer: &Text| answer.is_empty() || answer.len() > MAX_ANSWER_BYTES;
        if !(1..=MAX_ANSWERS).contains(&self.answers.len()) || self.answers.iter().any(is_unfit) {
            let message =
                format!("a link has 1 to {MAX_ANSWERS} answers of 1 to {MAX_ANSWER_BYTES} bytes each");
            return Err(Error::invalid("answer.limit", message).at("answers"));
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let slot = LinkHostSlot::of(cx.services);
        let config = self.clone();

        Ok(Body::future(move |mut inputs: Inputs, cx: Context| {
            let slot = slot.clone();
            let config = config.clone();
            async move {
                let url = config.make_link(inputs.text(In::QUESTION)?, &slot, &cx).await?;
                Ok(Outputs::one(url).into())
            }
        }))
    }
}

impl SignalLink {
    async fn make_link(self, text: Text, slot: &LinkHostSlot, cx: &Context) -> Result<String> {
        if text.len() > MAX_QUESTION_BYTES {
            let message =
                format!("the question has {} bytes, and a link holds {MAX_QUESTION_BYTES}", text.len());
            return Err(Error::invalid("answer.limit", message)
                .at("question")
                .with_hint("put the details into the message that carries the link"));
        }
        if cx.flow_start().is_some() {
            return Err(Error::invalid("answer.run", "a link answers a run, and this node is in a flow")
                .with_hint("ask in a workflow of its own, and start that for the item with `StartRun`"));
        }

        let host = slot.host()?;
        let run = cx.unit().run;
        let question = Question {
            wait: host.next_wait(run, &self.signal_name).await?,
            signal: self.signal_name,
            expires: cx.clock().now().after(self.expires.duration()).unix_micros() / SECOND,
            text,
            answers: self.answers,
        };

        let keys = host.keys().await?;
        let key = keys.first().ok_or_else(|| Error::internal("the host has no key for links"))?;
        Ok(format!("{}?sig={}", host.page_of(run)?, key.unsigned_token(run, &question)))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, Value, testing::NodeTest, value};

    use super::*;

    async fn error_of(answers: Value, question: &str) -> String {
        let config = value!({"signal_name": "approved", "expires": "1h", "answers": answers});
        let error = match NodeTest::new::<SignalLink>(config, &Services::default()) {
            Ok(node) => node.run(value!({"question": question})).await.unwrap_err(),
            Err(error) => error,
        };
        error.to_string()
    }

    #[tokio::test]
    async fn link_that_cannot_work_is_refused() {
        assert!(error_of(value!([]), "Go?").await.contains("1 to 8 answers"));
        assert!(error_of(value!(["Yes"]), &"?".repeat(601)).await.contains("has 601 bytes"));
        assert!(error_of(value!(["Yes"]), "Go?").await.contains("only a host"));
    }
}
