//! Links with which a person answers a question of a run.
//!
//! ```text
//! SignalLink ──> https://host/answers/RUN?sig=unsigned-link.QUESTION.CHECK ──> SendEmail or HTTPRequest
//!                                                                                           │ signs it
//!                https://host/answers/RUN?sig=QUESTION.SIGNATURE <──────────────────────────┘
//! ```
//! The signed link exists only in the message that leaves the host, so no output, journal, log or tap can hold it. The
//! check proves that the host has made the unsigned form, so that no text of a caller gets a signature.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, RunId, Services, Text, Value,
    node::{Body, Context, Inputs, Outcome, Outputs, Whole},
    secrets,
};
use serde::Deserialize;

/// What precedes the token of a link that is not signed yet. No encoding of a URL or of JSON changes such a token.
const UNSIGNED: &str = "unsigned-link.";
/// The bytes of a signature.
const SIGNATURE_BYTES: usize = 16;

/// What a link asks, and what it permits.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Question {
    /// The name of the signal that carries the answer.
    pub signal: Text,
    /// The wait for that signal which the link answers, counted from 0.
    pub wait: u64,
    /// When the link expires, in seconds since 1970.
    pub expires: i64,
    /// The text of the question.
    pub text: Text,
    /// The answers that it permits.
    pub answers: Vec<Text>,
}

/// The key with which a host signs its links.
#[derive(Clone)]
pub struct LinkKey([u8; 32]);

impl LinkKey {
    /// Derives the key from a `secret` of the host or of its cluster.
    #[must_use]
    pub fn new(secret: &str) -> Self {
        Self(blake3::derive_key("kailash 2027 links that answer a run", secret.as_bytes()))
    }

    /// Returns the token of an unsigned link.
    #[must_use]
    pub fn unsigned_token(&self, run: RunId, question: &Question) -> String {
        let Question { signal, wait, expires, text, answers } = question;
        let json = serde_json::json!([signal, wait, expires, text, answers]);
        let content = URL_SAFE_NO_PAD.encode(json.to_string());
        format!("{UNSIGNED}{content}.{}", self.code("check", run, &content))
    }

    /// Returns the question of a signed `token`, unless it was made with another key or for another run.
    #[must_use]
    pub fn verify(&self, run: RunId, token: &str) -> Option<Question> {
        let content = self.content_of("signature", run, token)?;
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(content).ok()?).ok()
    }

    /// Returns the signed form of what follows [`UNSIGNED`] in a token, if it is a link of `run`.
    fn sign(&self, run: RunId, token: &str) -> Option<String> {
        let content = self.content_of("check", run, token)?;
        Some(format!("{content}.{}", self.code("signature", run, content)))
    }

    fn content_of<'t>(&self, purpose: &str, run: RunId, token: &'t str) -> Option<&'t str> {
        let (content, code) = token.split_once('.')?;
        // Hashes are compared in constant time, and texts are not.
        let is_genuine =
            blake3::hash(code.as_bytes()) == blake3::hash(self.code(purpose, run, content).as_bytes());
        is_genuine.then_some(content)
    }

    fn code(&self, purpose: &str, run: RunId, content: &str) -> String {
        let hash = blake3::keyed_hash(&self.0, format!("{purpose} {run} {content}").as_bytes());
        // Mail programs take a closing `-` or `_` for punctuation, so the code has only letters and digits.
        hash.to_hex()[..2 * SIGNATURE_BYTES].to_owned()
    }
}

/// What a host gives to the nodes that make and send links.
#[async_trait]
pub trait LinkHost: Send + Sync {
    /// Returns the keys that a link may be signed with. The first one signs new links.
    ///
    /// # Errors
    /// The key cannot be read or stored.
    async fn keys(&self) -> Result<Vec<LinkKey>>;

    /// Returns the URL of the page at which `run` is answered.
    ///
    /// # Errors
    /// The host does not know its address.
    fn page_of(&self, run: RunId) -> Result<String>;

    /// Returns the number of the present or next wait of `run` for `signal`.
    ///
    /// # Errors
    /// The run has no journal.
    async fn next_wait(&self, run: RunId, signal: &str) -> Result<u64>;
}

/// The service of `SignalLink`. A host fills it later, because its runs are built from its services.
#[derive(Clone, Default)]
pub struct LinkHostSlot(Arc<OnceLock<Box<dyn LinkHost>>>);

impl LinkHostSlot {
    /// Returns the slot among `services`, or an empty one outside a host.
    #[must_use]
    pub fn of(services: &Services) -> Self {
        services.get::<Self>().cloned().unwrap_or_default()
    }

    /// Sets the host, which must not keep the services alive. Only the first call counts.
    pub fn fill(&self, host: impl LinkHost + 'static) {
        self.0.get_or_init(|| Box::new(host));
    }

    /// Returns the host.
    ///
    /// # Errors
    /// Code `service.missing` outside a host.
    pub fn host(&self) -> Result<&dyn LinkHost> {
        self.0.get().map(Box::as_ref).ok_or_else(|| {
            Error::new(
                ErrorKind::Unavailable,
                "service.missing",
                "only a host can make and send the link of a run",
            )
            .with_retry(Retry::Never)
            .with_hint("run the workflow with `kailash serve`, and not on workers")
        })
    }
}

/// Lets the calls of `body` send the links of their run: signed in its inputs, and unsigned again in its outputs.
#[must_use]
pub fn sending_links(mut body: Body, services: &Services) -> Body {
    let Some(Whole::Future(send)) = body.whole.clone() else { return body };
    let slot = LinkHostSlot::of(services);

    let with_links = Body::future(move |mut inputs: Inputs, cx: Context| {
        let send = Arc::clone(&send);
        let slot = slot.clone();
        async move {
            let links = sign_inputs(&mut inputs, &slot, &cx).await?;
            match send.run(inputs, cx).await {
                // A chat service repeats the message in its response.
                Ok(Outcome::Done(outputs)) if !links.is_empty() => {
                    let hide = |value: Value| links.iter().fold(value, |value, link| link.hide_in(&value));
                    Ok(outputs.into_iter().map(|value| value.map(hide)).collect::<Outputs>().into())
                }
                Ok(outcome) => Ok(outcome),
                Err(error) => {
                    // The error may quote the request. Only the latest few values of one source are masked, so this
                    // happens as late as it can.
                    for link in &links {
                        secrets::register("link of a run", link.signature());
                    }
                    Err(error)
                }
            }
        }
    });
    body.whole = with_links.whole;
    body
}

/// The two forms of the token of a link.
struct SentLink {
    unsigned: String,
    signed: String,
}

impl SentLink {
    fn signature(&self) -> &str {
        self.signed.rsplit('.').next().unwrap_or_default()
    }

    /// Returns `value` with the unsigned form of the link, and without its signature in a link that was cut up.
    fn hide_in(&self, value: &Value) -> Value {
        replace(&replace(value, &self.signed, &self.unsigned), self.signature(), secrets::MASK)
    }
}

/// Signs the links of the run of `cx` in `inputs`, and returns them.
async fn sign_inputs(inputs: &mut Inputs, slot: &LinkHostSlot, cx: &Context) -> Result<Vec<SentLink>> {
    let mut tokens = Vec::new();
    for value in (0..inputs.len()).filter_map(|index| inputs.get(index)) {
        find_tokens(value, &mut tokens);
    }
    if tokens.is_empty() || cx.flow_start().is_some() {
        return Ok(Vec::new());
    }

    let keys = slot.host()?.keys().await?;
    let run = cx.unit().run;
    let mut links = Vec::new();
    for token in tokens {
        let Some(signed) = keys.iter().find_map(|key| key.sign(run, &token)) else {
            cx.warn("answer.foreign", 1, || {
                Error::invalid(
                    "answer.foreign",
                    "the message has a link that this run has not made, so it does not work",
                )
                .with_hint("send a link in the run that has made it")
            });
            continue;
        };
        let link = SentLink { unsigned: format!("{UNSIGNED}{token}"), signed };
        // A line of the log may quote the request.
        secrets::register("link of a run", link.signature());
        links.push(link);
    }

    for index in 0..inputs.len() {
        if let Some(value) = inputs.take(index) {
            inputs.set(
                index,
                links.iter().fold(value, |value, link| replace(&value, &link.unsigned, &link.signed)),
            );
        }
    }
    Ok(links)
}

/// Adds what follows [`UNSIGNED`] in the texts of `value` to `tokens`.
fn find_tokens(value: &Value, tokens: &mut Vec<String>) {
    /// No message has more links of its own, and each costs a pass over the inputs.
    const MAX_TOKENS: usize = 64;

    match value {
        Value::Str(text) => {
            for rest in text.split(UNSIGNED).skip(1) {
                let token = rest.find('.').and_then(|dot| rest.get(..=dot + 2 * SIGNATURE_BYTES));
                if let Some(token) = token
                    .filter(|token| tokens.len() < MAX_TOKENS && tokens.iter().all(|known| known != token))
                {
                    tokens.push(token.to_owned());
                }
            }
        }
        Value::List(items) => items.iter().for_each(|item| find_tokens(item, tokens)),
        Value::Map(map) => map.values().for_each(|entry| find_tokens(entry, tokens)),
        _ => {}
    }
}

fn replace(value: &Value, from: &str, to: &str) -> Value {
    match value {
        Value::Str(text) if text.contains(from) => text.replace(from, to).into(),
        Value::List(items) => items.iter().map(|item| replace(item, from, to)).collect(),
        Value::Bytes(bytes) => {
            let mut replaced = Vec::with_capacity(bytes.len());
            for chunk in bytes.utf8_chunks() {
                replaced.extend(chunk.valid().replace(from, to).bytes());
                replaced.extend(chunk.invalid());
            }
            Value::bytes(replaced)
        }
        Value::Map(map) => {
            let entries =
                map.iter().map(|(name, entry)| (name.replace(from, to).into(), replace(entry, from, to)));
            entries.collect::<Map>().into()
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUN: RunId = RunId::from_u128(7);

    fn question() -> Question {
        let answers = vec!["Yes".into(), "No".into()];
        Question {
            signal: "approved".into(),
            wait: 0,
            expires: 1_800_000_000,
            text: "Größe ändern?".into(),
            answers,
        }
    }

    fn found_token(key: &LinkKey) -> String {
        let mut tokens = Vec::new();
        find_tokens(
            &format!("Open <https://h/a?sig={}>.", key.unsigned_token(RUN, &question())).into(),
            &mut tokens,
        );
        tokens.remove(0)
    }

    #[test]
    fn only_the_signed_form_opens_the_question() {
        let key = LinkKey::new("secret");
        let token = found_token(&key);

        assert_eq!(key.verify(RUN, &key.sign(RUN, &token).unwrap()), Some(question()));
        assert_eq!(key.verify(RUN, &token), None);
        assert_eq!(key.verify(RUN, &key.unsigned_token(RUN, &question())), None);
    }

    #[test]
    fn signature_is_hidden_wherever_a_response_repeats_it() {
        let link =
            SentLink { unsigned: "unsigned-link.question.check".into(), signed: "question.5ec2e7".into() };
        let response = |token: &str, part: &str| {
            let bytes = Value::bytes([&[0xff], token.as_bytes()].concat());
            Value::from(Map::from_iter([(token.into(), Value::list(vec![bytes, part.into()]))]))
        };

        assert_eq!(link.hide_in(&response(&link.signed, "5ec2e7")), response(&link.unsigned, secrets::MASK));
    }

    #[test]
    fn link_belongs_to_its_run_its_key_and_its_content() {
        let key = LinkKey::new("secret");
        let token = found_token(&key);
        let signed = key.sign(RUN, &token).unwrap();

        assert_eq!(key.sign(RunId::from_u128(8), &token), None);
        assert_eq!(key.sign(RUN, &format!("A{token}")), None);
        assert_eq!(key.verify(RunId::from_u128(8), &signed), None);
        assert_eq!(key.verify(RUN, &format!("A{signed}")), None);
        assert_eq!(LinkKey::new("other").verify(RUN, &signed), None);
    }
}
