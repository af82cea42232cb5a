//! Decides which environment variables the templates of a local pipeline may read.

use kailash_core::{Services, Text, Workflow, secrets::is_sensitive_name, validate::Issue};
use kailash_nodes::pipeline::{Environment, environment_names};

/// Words that mark a name as that of a secret, wherever they stand in it.
const SECRET_WORDS: [&str; 16] = [
    "AUTH", "BEARER", "CERT", "COOKIE", "CREDS", "DSN", "JWT", "KEY", "KEYS", "PASS", "PAT", "PIN",
    "PRIVATE", "PWD", "SALT", "SESSION",
];
/// The same for parts of words.
const SECRET_PARTS: [&str; 9] = [
    "TOKEN",
    "SECRET",
    "PASSW",
    "CREDENTIAL",
    "APIKEY",
    "DATABASE_URL",
    "DB_URL",
    "REDIS_URL",
    "CONNECTION_STRING",
];

fn looks_secret(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    is_sensitive_name(&name)
        || SECRET_PARTS.iter().any(|part| name.contains(part))
        || name
            .split(|character: char| !character.is_ascii_alphabetic())
            .any(|word| SECRET_WORDS.contains(&word))
}

fn is_allowed(name: &Text, named: &[String]) -> bool {
    !looks_secret(name) || named.iter().any(|allowed| allowed == name.as_str())
}

/// Allows the variables that the pipeline names, except secrets, and those `named` with `--allow-env`.
pub(super) fn allow(services: &Services, workflow: &Workflow, named: &[String]) {
    if let Some(environment) = services.get::<Environment>() {
        environment.allow(environment_names(workflow).into_iter().filter(|name| is_allowed(name, named)));
        environment.allow(named);
    }
}

/// Returns a warning for each variable that the pipeline names and may not read.
pub(super) fn warnings(workflow: &Workflow, named: &[String]) -> Vec<Issue> {
    let denied = environment_names(workflow).into_iter().filter(|name| !is_allowed(name, named));
    let describe =
        |name| format!("`{name}` looks like a secret: stages can read it only with `--allow-env {name}`");
    denied.map(|name| Issue::warning("pipeline.secret", describe(name))).collect()
}

#[cfg(test)]
mod tests {
    use super::looks_secret;

    #[test]
    fn secret_names_are_recognised_by_their_words() {
        for name in
            ["OPENAI_API_KEY", "aws_secret_access_key", "GH_TOKEN_2", "DB_PASS", "PGPASSWORD", "DATABASE_URL"]
        {
            assert!(looks_secret(name), "{name}");
        }
        for name in ["INGEST_URL", "REGION", "KEYBOARD", "PATH", "AUTHOR"] {
            assert!(!looks_secret(name), "{name}");
        }
    }
}
