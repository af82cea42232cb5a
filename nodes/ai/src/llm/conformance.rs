//! The behaviour that every [`LanguageModel`] must have, as checks to run against a working backend.
//!
//! Each check makes a few short requests. It fails with the backend's error, or with kind `Internal` and the rule that
//! the backend breaks.

use kailash_core::{Error, Result};

use super::{ChatMessage, ChatRole, GenerationRequest, LanguageModel, backend::UNSUPPORTED};

/// The checks need a model whose answer to this prompt has more than [`MAX_TOKENS`] tokens.
const PROMPT: &str = "Once upon a time";
const MAX_TOKENS: u32 = 8;

fn require(holds: bool, rule: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::internal(format!("the backend breaks a rule: {rule}"))) }
}

/// Returns whether the backend has the operation that returned `outcome`.
fn is_supported(outcome: Result<()>) -> Result<bool> {
    match outcome {
        Err(error) if error.code() == UNSUPPORTED => Ok(false),
        other => other.map(|()| true),
    }
}

/// Checks `generate`, `stream` and `chat` with `model`, which must be deterministic at temperature 0.
///
/// # Errors
/// See the [module](self).
pub async fn check_generation(backend: &dyn LanguageModel, model: &str) -> Result<()> {
    let mut request = GenerationRequest::new(PROMPT);
    request.config.temperature = 0.0;
    request.config.max_tokens = MAX_TOKENS;
    let whole = backend.generate(model, &request).await?;
    require(!whole.text.is_empty() && !whole.model.is_empty(), "an answer has a text and names its model")?;
    require(whole.tokens_prompt > 0, "the tokens of the prompt are counted")?;
    let is_cut = whole.tokens_generated == u64::from(MAX_TOKENS) && whole.finish_reason == "length";
    require(is_cut, "an answer ends at `max_tokens`, with the reason `length`")?;

    let mut pieces = String::new();
    let streamed = backend.stream(model, &request, &mut |piece| pieces.push_str(piece)).await?;
    require(pieces == streamed.text, "the pieces of a stream make up its text")?;
    let is_same = streamed.text == whole.text
        && streamed.tokens_generated == whole.tokens_generated
        && streamed.finish_reason == whole.finish_reason;
    require(is_same, "`stream` answers like `generate`")?;

    let chat = backend.chat(model, &[ChatMessage::new(ChatRole::User, PROMPT)], &request.config).await?;
    require(chat.text == whole.text, "`chat` answers one message like `generate`")?;

    let stop = whole.text.split_whitespace().next_back().unwrap_or(&whole.text);
    request.config.stop_sequences = vec![stop.to_owned()];
    // With more tokens allowed, only the stop sequence can end the answer there.
    request.config.max_tokens = 2 * MAX_TOKENS;
    let stopped = backend.generate(model, &request).await?;
    let is_stopped = !stopped.text.contains(stop) && whole.text.starts_with(&stopped.text);
    require(is_stopped && stopped.finish_reason == "stop", "an answer ends before a stop sequence")?;

    request.config.temperature = -1.0;
    let rejections = [
        backend.generate(model, &request).await,
        backend.generate(model, &GenerationRequest::new("")).await,
        backend.chat(model, &[], &super::GenerationConfig::default()).await,
    ];
    let are_rejected =
        rejections.iter().all(|outcome| matches!(outcome, Err(error) if error.code() == "llm.request"));
    require(are_rejected, "invalid requests fail with `llm.request`")
}

/// Checks `embed` with `model`.
///
/// # Errors
/// See the [module](self).
pub async fn check_embedding(backend: &dyn LanguageModel, model: &str) -> Result<()> {
    let texts = ["The pump is too hot.", "Größe ✓", "A girl plays with a red ball."].map(String::from);
    let all = backend.embed(model, &texts).await?.checked(texts.len())?;
    require(all.tokens > 0, "the tokens of the texts are counted")?;
    for (index, text) in texts.iter().enumerate() {
        let single = backend.embed(model, std::slice::from_ref(text)).await?.checked(1)?;
        // Batches round differently, so the vectors are close but not equal.
        let distance = |vector: &Vec<f32>| -> f32 {
            vector.iter().zip(&single.vectors[0]).map(|(a, b)| (a - b).powi(2)).sum()
        };
        let own = distance(&all.vectors[index]);
        let as_close = all.vectors.iter().filter(|vector| distance(vector) <= own).count();
        require(as_close == 1, "vectors depend on their texts, and are in their order")?;
    }
    require(backend.embed(model, &[]).await?.vectors.is_empty(), "no texts have no vectors")
}

/// Checks `health` and `list`, and `pull`, `load` and `unload` if the backend has them. `model` is a name as `list`
/// returns it. Leaves the model unloaded.
///
/// # Errors
/// See the [module](self).
pub async fn check_management(backend: &dyn LanguageModel, model: &str) -> Result<()> {
    backend.health().await?;
    let mut steps = 0;
    let has_pulled = is_supported(backend.pull(model, &mut |_| steps += 1).await)?;
    require(!has_pulled || steps > 0, "a download reports its progress")?;
    let loaded = || async {
        let listed = backend.list().await?.into_iter().find(|listed| listed.name == model);
        require(listed.is_some(), "`list` has the model")?;
        Ok::<_, Error>(listed.and_then(|listed| listed.loaded))
    };
    loaded().await?;
    // Twice, because both must accept a model that is already in the wanted state.
    for _ in 0..2 {
        if is_supported(backend.load(model).await)? {
            require(loaded().await? != Some(false), "a model is loaded after `load`")?;
        }
    }
    for _ in 0..2 {
        if is_supported(backend.unload(model).await)? {
            require(loaded().await? != Some(true), "a model is not loaded after `unload`")?;
        }
    }
    Ok(())
}
