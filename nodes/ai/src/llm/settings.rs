//! The providers of language models, and the defaults of a host.

use std::{net::IpAddr, num::NonZeroU8, path::PathBuf, sync::Arc, time::Duration};

use kailash_core::{Error, Result};
use kailash_nodes_kit::secret::SecretRef;
use reqwest::Url;

use super::{
    GgufOptions, LanguageModel, LlamaCpp, ModelChoice, ModelServer, Ollama, OpenAiCompatible, gguf::is_gguf,
};

const OLLAMA_PORT: u16 = 11434;

/// The API of a model server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerApi {
    /// Ollama's.
    #[default]
    Ollama,
    /// OpenAI's.
    OpenAi,
    /// That of llama.cpp's server.
    LlamaCpp,
}

impl ServerApi {
    /// Parses `ollama`, `openai` or `llamacpp`, ignoring case and punctuation.
    ///
    /// # Errors
    /// Kind `Invalid`, code `llm.provider`.
    pub fn parse(name: &str) -> Result<Self> {
        match name.to_ascii_lowercase().replace(['.', '_', '-'], "").as_str() {
            "ollama" => Ok(Self::Ollama),
            "openai" => Ok(Self::OpenAi),
            "llamacpp" => Ok(Self::LlamaCpp),
            _ => {
                let name = super::failure::printable(name, None);
                Err(Error::invalid("llm.provider", format!("unknown provider `{name}`")).with_hint(
                    "one of: ollama openai llamacpp; `openai` with `base_url` calls any service with that API",
                ))
            }
        }
    }

    pub(super) fn adapter(self, server: ModelServer) -> Arc<dyn LanguageModel> {
        match self {
            Self::Ollama => Arc::new(Ollama::new(server)),
            Self::OpenAi => Arc::new(OpenAiCompatible::new(server)),
            Self::LlamaCpp => Arc::new(LlamaCpp::new(server)),
        }
    }

    /// Returns the server to call if no URL is given. A prompt leaves the machine only if a setting names a server.
    pub(super) fn default_server(self) -> Result<ModelServer> {
        match self {
            Self::Ollama => {
                let url = ollama_url(&std::env::var("OLLAMA_HOST").unwrap_or_default());
                ModelServer::new(&url).map_err(|error| error.at("OLLAMA_HOST"))
            }
            Self::LlamaCpp => ModelServer::new("http://127.0.0.1:8080"),
            Self::OpenAi => {
                Err(Error::invalid("llm.provider", "the provider `openai` has no default server").with_hint(
                    "set `base_url` and `api_key` of the node, or the section `[llm]` of the host",
                ))
            }
        }
    }

    /// Returns the model to generate with if none is given. llama.cpp's server needs no name for its only model.
    pub(super) fn default_model(self) -> Option<&'static str> {
        match self {
            Self::Ollama => Some("llama2"),
            Self::LlamaCpp => Some(""),
            Self::OpenAi => None,
        }
    }
}

/// Converts the value of `OLLAMA_HOST` to a URL. It may lack the scheme, the host or the port.
fn ollama_url(variable: &str) -> String {
    let variable = variable.trim().trim_matches(['"', '\'']);
    let text = if variable.contains("://") {
        variable.to_owned()
    } else {
        let (authority, path) = variable.split_once('/').unwrap_or((variable, ""));
        let is_bare_ipv6 = authority.parse::<std::net::Ipv6Addr>().is_ok();
        let (host, port) = match authority.rsplit_once(':') {
            _ if is_bare_ipv6 => (format!("[{authority}]"), OLLAMA_PORT.to_string()),
            Some((host, port)) if !authority.ends_with(']') => (host.to_owned(), port.to_owned()),
            _ => (authority.to_owned(), OLLAMA_PORT.to_string()),
        };
        format!("http://{}:{port}/{path}", if host.is_empty() { "127.0.0.1" } else { &host })
    };
    // The same variable makes Ollama listen on all addresses, which means this machine to a client.
    let Ok(mut url) = Url::parse(&text) else { return text };
    let address = url.host_str().and_then(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().ok());
    let is_replaced =
        address.is_some_and(|address| address.is_unspecified()) && url.set_host(Some("127.0.0.1")).is_ok();
    if is_replaced { url.into() } else { text }
}

/// The default server and models of [`LanguageModels`](super::LanguageModels).
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct LanguageModelSettings {
    /// The API of the server.
    pub backend: ServerApi,
    /// The model that generates text. For Ollama it defaults to `llama2`.
    pub model: Option<String>,
    /// The model that embeds text.
    pub embedding_model: Option<String>,
    /// The URL of the server, which nodes may call whatever the node policy says. Defaults to `OLLAMA_HOST` for Ollama,
    /// and else to the usual port on this machine.
    pub base_url: Option<String>,
    /// The bearer token of this server. No other server receives it.
    pub api_key: Option<SecretRef>,
    /// How long to wait for an answer. Defaults to 120 s.
    pub timeout: Option<Duration>,
    /// The `llama-server` to start for GGUF files: a path, or a name on `PATH`. Without it, no program is started.
    pub llama_server: Option<PathBuf>,
    /// The maximum number of such servers. Defaults to 2.
    pub max_servers: Option<NonZeroU8>,
    /// The resources of each.
    pub gguf: GgufOptions,
}

impl LanguageModelSettings {
    /// Returns whether `choice` means a file of this machine by `model`, and not the model of a running server.
    pub(super) fn means_file(&self, choice: &ModelChoice, model: &str) -> bool {
        if choice.base_url.is_some() || choice.api_key.is_some() {
            return false;
        }
        match choice.provider.as_deref().map_or(Ok(self.backend), ServerApi::parse) {
            Ok(ServerApi::LlamaCpp) => self.backend != ServerApi::LlamaCpp || self.base_url.is_none(),
            Ok(ServerApi::Ollama) => choice.provider.is_none() && is_gguf(model),
            // Servers with OpenAI's API name their models after files too.
            _ => false,
        }
    }

    /// Checks that the settings name a server, without contacting it.
    ///
    /// # Errors
    /// Kind `Invalid`, codes `http.url` and `llm.provider`.
    pub fn validate(&self) -> Result<()> {
        match &self.base_url {
            Some(url) => ModelServer::new(url).map(drop),
            None if self.backend == ServerApi::OpenAi => self.backend.default_server().map(drop),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ollama_host_may_omit_scheme_host_and_port() {
        for (variable, expected) in [
            ("", "http://127.0.0.1:11434/"),
            (":9", "http://127.0.0.1:9/"),
            ("0.0.0.0", "http://127.0.0.1:11434/"),
            ("gpu.example", "http://gpu.example:11434/"),
            ("gpu.example:9/ollama", "http://gpu.example:9/ollama"),
            ("::1", "http://[::1]:11434/"),
            ("[::1]", "http://[::1]:11434/"),
            ("[::1]:9", "http://[::1]:9/"),
            (" https://gpu.example ", "https://gpu.example"),
        ] {
            assert_eq!(ollama_url(variable), expected, "{variable}");
        }
    }

    #[test]
    fn model_is_a_file_only_if_no_server_is_named_for_it() {
        for (backend, has_url, provider, model, expected) in [
            (ServerApi::Ollama, true, None, "a.gguf", true),
            (ServerApi::Ollama, true, None, "a", false),
            (ServerApi::Ollama, true, Some("ollama"), "a.gguf", false),
            (ServerApi::Ollama, true, Some("llamacpp"), "a", true),
            (ServerApi::LlamaCpp, false, None, "a", true),
            (ServerApi::LlamaCpp, true, None, "a.gguf", false),
            (ServerApi::OpenAi, true, None, "a.gguf", false),
        ] {
            let base_url = has_url.then(|| "http://models.example".to_owned());
            let settings = LanguageModelSettings { backend, base_url, ..LanguageModelSettings::default() };
            let choice = ModelChoice { provider: provider.map(String::from), ..ModelChoice::default() };
            assert_eq!(settings.means_file(&choice, model), expected, "{backend:?} {provider:?} {model}");
        }
    }

    #[test]
    fn provider_names_ignore_case_and_punctuation() {
        assert_eq!(ServerApi::parse("llama.cpp").unwrap(), ServerApi::LlamaCpp);
        assert_eq!(ServerApi::parse("OpenAI").unwrap(), ServerApi::OpenAi);
        assert_eq!(ServerApi::parse("mock").unwrap_err().code(), "llm.provider");
    }
}
