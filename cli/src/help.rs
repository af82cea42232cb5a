//! Lists the commands under headings in `kailash --help`. clap has headings only for options.

use std::fmt::Write;

use clap::Command;

/// The commands by heading. One that a build lacks is left out.
const GROUPS: [(&str, &[&str]); 6] = [
    (
        "Everyday commands",
        &[
            "new", "run", "serve", "apply", "status", "workflow", "runs", "flow", "schedule", "alert",
            "alarm", "dlq",
        ],
    ),
    (
        "Document commands",
        &["validate", "test", "nodes", "probe", "eval", "graph", "convert", "schema", "resume"],
    ),
    (
        "Host commands",
        &[
            "deploy", "start", "health", "doctor", "keys", "audit", "monitor", "backup", "restore",
            "upgrade", "fn", "artifact", "data", "mcp",
        ],
    ),
    (
        "Cluster and device commands",
        &["cluster", "fleet", "rollout", "place", "migrate", "worker", "workers", "queues", "edge", "hub"],
    ),
    ("Analysis commands", &["history", "detect", "forecast", "simulate-warming", "simulate-placement"]),
    ("Shell commands", &["completions", "man"]),
];

/// Returns `root` with a help that groups its commands.
pub(crate) fn with_headings(root: Command) -> Command {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let mut groups = String::new();
    for (heading, names) in GROUPS {
        let commands: Vec<&Command> = names.iter().filter_map(|name| root.find_subcommand(name)).collect();
        let width = commands.iter().map(|command| command.get_name().len()).max().unwrap_or(0);
        groups += &format!("{header}{heading}:{header:#}\n");
        for command in commands {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let aliases: Vec<&str> = command.get_visible_aliases().collect();
            let aliases = if aliases.is_empty() {
                String::new()
            } else {
                format!(" [aliases: {}]", aliases.join(", "))
            };
            let written =
                writeln!(groups, "  {literal}{:width$}{literal:#}  {about}{aliases}", command.get_name());
            debug_assert!(written.is_ok(), "writing to a string cannot fail");
        }
        groups.push('\n');
    }
    let options = format!("{header}Options:{header:#}\n{{options}}");
    root.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{groups}{options}{{after-help}}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_one_heading() {
        for command in crate::args::parser().get_subcommands() {
            let count = GROUPS.iter().filter(|(_, names)| names.contains(&command.get_name())).count();
            assert_eq!(count, 1, "{}", command.get_name());
        }
    }
}
