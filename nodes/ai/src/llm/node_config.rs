//! The parameters that `LLMAgent` and `Embedding` share: which server and model to call.

use kailash_core::{
    Error, Result, Value,
    node::{Inputs, Setup},
    validate::Issue,
};
use kailash_nodes_kit::{policy::is_loopback, seconds::seconds};

use super::{
    GgufOptions, ModelChoice, ModelServer, ServerApi,
    service::{is_local, unbound_key},
};

const MAX_RETRIES: u32 = 100;

/// Declares the config of a node with the parameters of the server. `serde(flatten)` would accept unknown keys.
macro_rules! model_node_config {
    ($(#[$attribute:meta])* pub struct $name:ident { $($fields:tt)* }) => {
        $(#[$attribute])*
        #[derive(Debug, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        pub struct $name {
            /// The URL of the model server. The default is the server of the host, or `OLLAMA_HOST`.
            #[schemars(transform = kailash_core::node::Role::Url)]
            base_url: Option<String>,
            /// The bearer token for `base_url`, as `env:NAME` or `file:PATH`. The key of the host is never sent there.
            api_key: Option<kailash_nodes_kit::secret::SecretRef>,
            /// The time to wait for each answer, in seconds. The default is that of the host, or 120.
            #[serde(alias = "timeout")]
            timeout_s: Option<f64>,
            /// The maximum number of retries while the server is unreachable or busy, up to 100. The default is 3.
            /// Retries back off, and follow `Retry-After` or `x-ratelimit-reset-*`; a wait of over 60 s fails
            /// the node. After a 429 without them, the waits are 2, 10 and 48 s. While llama.cpp loads its
            /// model, the node waits up to `timeout_s`.
            max_retries: Option<u32>,
            /// For a GGUF file, the tokens of a prompt and its answer together. The default is that of the host, or 4,096.
            n_ctx: Option<u32>,
            /// For a GGUF file, the threads that compute. The default is that of the host, or of llama.cpp.
            n_threads: Option<u32>,
            /// For a GGUF file, the layers on the GPU; -1 means all. The default is that of the host, or of llama.cpp.
            n_gpu_layers: Option<i32>,
            $($fields)*
        }

        impl $name {
            /// Returns the choice without the provider and the model, which are inputs.
            fn server(&self) -> kailash_core::Result<super::ModelChoice> {
                Ok(super::ModelChoice {
                    base_url: self.base_url.clone(),
                    api_key: self.api_key.clone(),
                    timeout: super::node_config::timeout(self.timeout_s)?,
                    max_retries: self.max_retries,
                    gguf: super::GgufOptions {
                        n_ctx: self.n_ctx,
                        n_threads: self.n_threads,
                        n_gpu_layers: self.n_gpu_layers,
                    },
                    ..super::ModelChoice::default()
                })
            }
        }
    };
}
pub(super) use model_node_config;

pub(super) fn timeout(timeout_s: Option<f64>) -> Result<Option<std::time::Duration>> {
    timeout_s.map(seconds).transpose().map_err(|error| error.at("timeout_s"))
}

/// Checks `server`, and the provider if the config has one.
pub(super) fn validate(server: &ModelChoice, allows_local: bool, setup: &mut Setup<'_>) -> Result<()> {
    let provider = setup.config.get("provider").and_then(Value::as_str);
    if let Some(name) = provider.filter(|name| !(allows_local && is_local(name))) {
        ServerApi::parse(name).map_err(|error| error.at("provider"))?;
    }
    if let Some(retries) = server.max_retries.filter(|retries| *retries > MAX_RETRIES) {
        let message = format!("`max_retries` must be at most {MAX_RETRIES}, not {retries}");
        return Err(Error::invalid("config.invalid", message).at("max_retries"));
    }
    server.gguf.validate()?;
    let has_other_provider =
        provider.is_some_and(|name| ServerApi::parse(name).ok() != Some(ServerApi::LlamaCpp));
    if server.gguf != GgufOptions::default() && (has_other_provider || server.base_url.is_some()) {
        let message = "`n_ctx`, `n_threads` and `n_gpu_layers` apply only to a GGUF file that Kailash runs";
        return Err(Error::invalid("config.invalid", message)
            .with_hint("set them on that server; Ollama takes `num_ctx` in `generation_config`"));
    }
    let Some(url) = &server.base_url else {
        return if server.api_key.is_some() { Err(unbound_key().at("api_key")) } else { Ok(()) };
    };
    let named = ModelServer::new(url).map_err(|error| error.at("base_url"))?;
    let host = named.url().host_str().unwrap_or_default();
    if server.api_key.is_some() && named.url().scheme() == "http" && !is_loopback(host) {
        let issue = Issue::warning("http.auth.cleartext", format!("a secret is sent to {host} without TLS"));
        setup.issues.push(issue.at("config.base_url").hint("use an https URL"));
    }
    Ok(())
}

/// Returns the text at `index`, unless it is absent or null.
pub(super) fn text(inputs: &Inputs, index: usize) -> Option<String> {
    inputs.get(index).and_then(Value::as_str).map(String::from)
}

/// Completes `server` with the provider and the model of a run, which are at these positions among its `inputs`.
pub(super) fn choice(server: &ModelChoice, inputs: &Inputs, [provider, model]: [usize; 2]) -> ModelChoice {
    ModelChoice { provider: text(inputs, provider), model: text(inputs, model), ..server.clone() }
}
