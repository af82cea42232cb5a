//! `Embedding`: converts texts to vectors, and compares vectors.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Setup, Spec},
    ports, value,
};
use kailash_nodes_kit::operation::{missing_input, unknown_operation, validate_configured};

use super::{
    EmbeddingResult, LanguageModels, ModelChoice,
    node_config::{self, model_node_config, text},
    service::ModelTask,
    similarity::{SimilarityMetric, normalize},
    types::invalid_request,
};

const MAX_BATCH_SIZE: usize = 2048;

model_node_config! {
    /// Converts texts to vectors, or computes the similarity of two.
    ///
    /// The model runs on a model server or, with the provider `local`, inside the process. A journal records the
    /// vectors, so a resumed run does not compute them again.
    pub struct Embedding {
        /// The number of texts in one request, from 1 to 2,048.
        #[serde(default = "default_batch_size")]
        batch_size: usize,
        /// The number of leading dimensions to keep, for models that are trained to be shortened. The default keeps all.
        dimensions: Option<usize>,
        /// Whether vectors are scaled to the length 1.
        #[serde(default = "default_normalize")]
        normalize: bool,
        /// The measure of `calculate_similarity`.
        #[serde(default)]
        similarity_metric: SimilarityMetric,
        /// Whether to embed only the start of a text that exceeds the context of Ollama or `local`, instead of failing.
        #[serde(default)]
        allow_cut: bool,
    }
}

const fn default_batch_size() -> usize {
    32
}

const fn default_normalize() -> bool {
    true
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EmbeddingOperation {
    Text,
    Batch,
    Similarity,
}

impl EmbeddingOperation {
    fn parse(name: &str) -> Result<Self> {
        match name {
            "embed_text" => Ok(Self::Text),
            "embed_batch" => Ok(Self::Batch),
            "calculate_similarity" => Ok(Self::Similarity),
            "embed_mcp_resource" => Err(invalid_request("the node has no MCP client")
                .with_hint("read the resource with another node, and use `embed_text`")),
            _ => Err(unknown_operation("llm.request", name, "embed_text embed_batch calculate_similarity")),
        }
    }
}

ports! {
    inputs In {
        PROVIDER as Selector: optional(
            Kind::Text,
            "ollama, openai, llamacpp, or local (also huggingface) for a model inside the process. The default is \
             that of the host, or ollama.",
        ),
        MODEL as Selector: optional(
            Kind::Text,
            "The name of the model. The default is the host's embedding model.",
        ),
        OPERATION as Data: with_default(
            Kind::Text,
            "embed_text",
            "embed_text, embed_batch or calculate_similarity",
        ),
        INPUT_TEXT as Data: optional(Kind::Text, "The text for embed_text."),
        INPUT_TEXTS as Data: optional(
            Kind::List,
            "The texts for embed_batch, or two texts that calculate_similarity embeds and compares.",
        ),
        EMBEDDING_1 as Data: optional(Kind::List, "The first vector for calculate_similarity."),
        EMBEDDING_2 as Data: optional(Kind::List, "The second vector for calculate_similarity."),
    }
    outputs Out {
        EMBEDDING: new(Kind::List, "The vector of embed_text."),
        EMBEDDINGS: new(Kind::List, "The vectors of embed_batch, in the order of the texts."),
        SIMILARITY: new(Kind::Number, "The result of calculate_similarity."),
        DIMENSIONS: new(Kind::Int, "The length of each vector; 0 if there are none."),
        MODEL: new(Kind::Text, "The model that computed the vectors, if one was called."),
        USAGE: new(Kind::Map, "A map of total_tokens."),
        SUCCESS: new(Kind::Bool, "Always true, because a failed request fails the node."),
    }
}

impl NodeType for Embedding {
    fn spec() -> Spec {
        Spec::new("Embedding", "llm", "Converts texts to vectors, or computes the similarity of two.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Idempotent)
            .host_local()
            .aliases(&["EmbeddingGenerator"])
    }

    fn sdk(_: &str) -> SdkNode {
        const CACHE: &str = "the node has no cache; put a `Cache` node before it";
        SdkNode::new()
            .rename("timeout", "timeout_s")
            .only(
                "mcp_resource_uri",
                Value::Null,
                "the node has no MCP client; pass the text in `input_text`",
            )
            .only("chunk_size", Value::Null, "the node splits no texts; put a `TextSplitter` before it")
            .only("cache_enabled", false, CACHE)
            .only("cache_ttl", Value::Null, CACHE)
            .unsupported(&["model_name", "max_tokens", "texts"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        // The SDK accepts a cut. Its import writes no key for that, because 0.2.0 could not load it after a rollback.
        self.allow_cut |= setup.is_translated();

        node_config::validate(&self.server()?, true, setup)?;
        if !(1..=MAX_BATCH_SIZE).contains(&self.batch_size) {
            let message = format!("`batch_size` must be from 1 to {MAX_BATCH_SIZE}, not {}", self.batch_size);
            return Err(Error::invalid("config.invalid", message).at("batch_size"));
        }
        if self.dimensions == Some(0) {
            return Err(Error::invalid("config.invalid", "`dimensions` must be at least 1").at("dimensions"));
        }
        validate_configured(setup, EmbeddingOperation::parse)
    }

    fn always_emits(&self, output: &str) -> bool {
        ["dimensions", "usage", "success"].contains(&output)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let runner = Arc::new(EmbeddingRunner {
            models: LanguageModels::of(cx.services),
            server: self.server()?,
            batch_size: self.batch_size,
            dimensions: self.dimensions,
            normalize: self.normalize,
            metric: self.similarity_metric,
            allow_cut: self.allow_cut,
        });
        Ok(Body::future(move |inputs, cx| {
            let runner = Arc::clone(&runner);
            async move { runner.run(inputs, &cx).await.map(Into::into) }
        }))
    }
}

struct EmbeddingRunner {
    models: LanguageModels,
    server: ModelChoice,
    batch_size: usize,
    dimensions: Option<usize>,
    normalize: bool,
    metric: SimilarityMetric,
    allow_cut: bool,
}

impl EmbeddingRunner {
    async fn run(&self, mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
        let name = inputs.text(In::OPERATION)?;
        let operation = EmbeddingOperation::parse(&name)?;
        let is_set = |index| inputs.get(index).is_some_and(|value| !value.is_null());
        let missing = |input| missing_input("llm.input", &name, input);
        let compares_vectors = operation == EmbeddingOperation::Similarity
            && (is_set(In::EMBEDDING_1) || is_set(In::EMBEDDING_2) || !is_set(In::INPUT_TEXTS));
        if compares_vectors {
            let ports = [(In::EMBEDDING_1, "embedding_1"), (In::EMBEDDING_2, "embedding_2")];
            if let Some((_, input)) = ports.into_iter().find(|(index, _)| !is_set(*index)) {
                return Err(missing(input));
            }
            let [first, second] = ports.map(|(index, input)| numbers(&inputs.list(index)?, input));
            let first = first?;
            let second = second?;
            let similarity = self.metric.compare(&first, &second)?;
            return Ok(outputs(
                (Out::SIMILARITY, similarity.into()),
                first.len(),
                &EmbeddingResult::default(),
            ));
        }
        let texts = match operation {
            EmbeddingOperation::Text => {
                vec![text(&inputs, In::INPUT_TEXT).ok_or_else(|| missing("input_text"))?]
            }
            _ if !is_set(In::INPUT_TEXTS) => return Err(missing("input_texts")),
            _ => strings(&inputs.list(In::INPUT_TEXTS)?)?,
        };
        if operation == EmbeddingOperation::Similarity && texts.len() != 2 {
            return Err(
                invalid_request(format!("a similarity needs 2 texts, not {}", texts.len())).at("input_texts")
            );
        }
        let result = self
            .embed(&node_config::choice(&self.server, &inputs, [In::PROVIDER, In::MODEL]), &texts, cx)
            .await?;
        let mut vectors: Vec<Vec<f64>> = Vec::with_capacity(texts.len());
        for vector in &result.vectors {
            vectors.push(self.finish(vector)?);
        }
        let list = |vector: &Vec<f64>| vector.iter().copied().map(Value::from).collect::<Value>();
        let main = match operation {
            EmbeddingOperation::Text => (Out::EMBEDDING, list(&vectors[0])),
            EmbeddingOperation::Batch => (Out::EMBEDDINGS, vectors.iter().map(list).collect()),
            EmbeddingOperation::Similarity => {
                (Out::SIMILARITY, self.metric.compare(&vectors[0], &vectors[1])?.into())
            }
        };
        Ok(outputs(main, vectors.first().map_or(0, Vec::len), &result))
    }

    /// Embeds `texts` in batches. The result has exactly one vector for each.
    async fn embed(&self, choice: &ModelChoice, texts: &[String], cx: &Context) -> Result<EmbeddingResult> {
        // Servers differ on it: some reject the request, some return no vector.
        if let Some(index) = texts.iter().position(String::is_empty) {
            return Err(
                invalid_request(format!("text {index} is empty")).with_hint("filter out empty texts first")
            );
        }
        let selected = self.models.select(choice, ModelTask::Embedding)?;
        let mut all = EmbeddingResult::default();
        for batch in texts.chunks(self.batch_size) {
            cx.check()?;
            let result = self.models.embed_with(&selected, batch).await?;
            // After the first batch, this rejects a result that the run cannot hold before the rest is paid for.
            let numbers = texts.len().saturating_mul(result.vectors.first().map_or(0, Vec::len));
            cx.check_value_bytes("the vectors", numbers.saturating_mul(size_of::<Value>()) as u64)?;
            if let Some(first) = result.cut_texts.first()
                && !self.allow_cut
            {
                return Err(cut_text(all.vectors.len() + first));
            }
            all.vectors.extend(result.vectors);
            all.tokens = all.tokens.saturating_add(result.tokens);
            all.model = result.model;
        }
        all.checked(texts.len())
    }

    /// Applies `dimensions` and `normalize`.
    fn finish(&self, vector: &[f32]) -> Result<Vec<f64>> {
        let wanted = self.dimensions.unwrap_or(vector.len());
        let kept = vector.get(..wanted).ok_or_else(|| {
            invalid_request(format!("the model has {} dimensions, not {wanted}", vector.len()))
                .at("dimensions")
        })?;
        let mut vector: Vec<f64> = kept.iter().copied().map(f64::from).collect();
        if self.normalize {
            normalize(&mut vector);
        }
        Ok(vector)
    }
}

fn cut_text(index: usize) -> Error {
    let message =
        format!("text {index} exceeds the context of the model, so its vector would describe only its start");
    Error::invalid("llm.input_cut", message)
        .with_hint("put a `TextSplitter` before the node, or set `allow_cut`")
}

/// Returns all outputs, given the port and the value of the one that depends on the operation.
fn outputs((port, value): (usize, Value), dimensions: usize, result: &EmbeddingResult) -> Outputs {
    let mut outputs = Outputs::none(Out::LEN);
    outputs.set(port, value);
    outputs.set(Out::DIMENSIONS, dimensions);
    if !result.model.is_empty() {
        outputs.set(Out::MODEL, result.model.as_str());
    }
    outputs.set(Out::USAGE, value!({"total_tokens": (result.tokens)}));
    outputs.set(Out::SUCCESS, true);
    outputs
}

fn strings(items: &[Value]) -> Result<Vec<String>> {
    let convert = |(index, item): (usize, &Value)| {
        let mismatch =
            || invalid_request(format!("item {index} is {}, not text", item.kind())).at("input_texts");
        item.as_str().map(String::from).ok_or_else(mismatch)
    };
    items.iter().enumerate().map(convert).collect()
}

fn numbers(items: &[Value], input: &'static str) -> Result<Vec<f64>> {
    let convert = |(index, item): (usize, &Value)| {
        let mismatch = || invalid_request(format!("item {index} is not a finite number")).at(input);
        item.as_f64().filter(|number| number.is_finite()).ok_or_else(mismatch)
    };
    items.iter().enumerate().map(convert).collect()
}
