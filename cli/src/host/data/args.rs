//! The arguments of `kailash data`.

use clap::{Subcommand, builder::NonEmptyStringValueParser};
use kailash_core::{Value, value};

use crate::{
    client::remote::HostOptions,
    terminal::{refusal::Refusal, text::parse_json},
};

const EXAMPLES: &str = r#"Examples:
  kailash data define stock --merge counter             create a collection whose additions all count
  kailash data add stock bolt -12                       write on this host, also while it is offline
  kailash data put products bolt '{"cents": 25}'
  kailash data get products bolt
  kailash data status                                   show the replicas, and how far behind they are
  kailash data conflicts                                show concurrent versions side by side
  kailash data resolve products bolt --keep edge-2

Exit status: 0 success, 1 a replica was not reached, 2 the request was refused or the entry does not exist."#;

/// Define, read and write collections of edge data, and settle their conflicts
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(mut_args = |option| option.global(true))]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(super) command: DataCommand,
    #[command(flatten)]
    pub(super) host: HostOptions,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum DataCommand {
    /// Create a collection, or change the given settings and keep the others
    Define(DefineArgs),
    /// Show the replicas of collections, how far behind they are, and the number of conflicts
    Status {
        /// Name of the collection [default: all]
        collection: Option<String>,
    },
    /// Print the value of an entry
    Get {
        #[command(flatten)]
        entry: EntryArgs,
        /// Guarantee of the read
        #[arg(long, default_value = "eventual", value_parser = ["eventual", "causal", "bounded_staleness", "strong"])]
        consistency: String,
    },
    /// Print the key and the value of each entry, separated by a tab
    List {
        /// Name of the collection
        collection: String,
        /// Only keys that start with this
        #[arg(long, allow_hyphen_values = true)]
        prefix: Option<String>,
    },
    /// Set the value of an entry
    Put(ValueArgs),
    /// Set some members of a map, and keep the others
    Update(ValueArgs),
    /// Add to a counter
    Add {
        #[command(flatten)]
        entry: EntryArgs,
        /// Integer to add, which may be negative
        #[arg(value_name = "N", allow_negative_numbers = true)]
        amount: i64,
    },
    /// Insert elements into a set
    Insert(ElementArgs),
    /// Remove elements from a set
    Remove(ElementArgs),
    /// Delete an entry
    Delete(EntryArgs),
    /// Show the versions of each conflict side by side
    Conflicts {
        /// Name of the collection [default: all]
        collection: Option<String>,
    },
    /// Settle the conflict of an entry
    Resolve {
        #[command(flatten)]
        entry: EntryArgs,
        #[command(flatten)]
        resolution: ResolutionArgs,
        /// Id of the conflict; the command fails if a version has arrived since
        #[arg(long)]
        id: Option<String>,
    },
    /// Exchange all changes with every other replica now
    Sync {
        /// Name of the collection [default: all that the host has a replica of]
        collection: Option<String>,
    },
    /// Add replicas of a collection, and wait until they have its entries
    Replicate {
        /// Name of the collection
        collection: String,
        /// Ids of the hosts
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
    },
    /// Delete a collection with its entries on all hosts
    Drop {
        /// Name of the collection
        collection: String,
    },
}

#[derive(Debug, clap::Args)]
pub(super) struct DefineArgs {
    /// Name of the collection
    pub(super) collection: String,
    /// How concurrent writes merge, which cannot change later [default: last_write]
    #[arg(long, value_name = "TYPE", value_parser = ["last_write", "counter", "set", "map", "register", "function"])]
    pub(super) merge: Option<String>,
    /// Expression that merges `values`, the list of concurrent values; implies `--merge function`
    #[arg(long, value_name = "EXPR", allow_hyphen_values = true)]
    pub(super) function: Option<String>,
    /// Store the entries in the Raft group: writes need a majority, and never conflict
    #[arg(long)]
    pub(super) strong: bool,
    /// Number of replicas to place; each host that writes has one too [default: 3]
    #[arg(long, value_name = "N")]
    pub(super) replicas: Option<u32>,
    /// Zone that a host must be in to see the entries; repeatable, and replaces the present zones
    #[arg(long = "zone", value_name = "ZONE")]
    pub(super) zones: Vec<String>,
    /// Region whose hosts may see the entries; repeatable, and replaces the present regions
    #[arg(long = "region", value_name = "REGION")]
    pub(super) regions: Vec<String>,
    /// Host that may see the entries; repeatable, and replaces the present hosts
    #[arg(long = "host", value_name = "HOST")]
    pub(super) hosts: Vec<String>,
    /// Version that reads return during a conflict; the local host is the one that created the collection [default: latest_wins]
    #[arg(long, value_name = "STRATEGY", value_parser = ["latest_wins", "local_wins", "remote_wins"])]
    pub(super) conflicts: Option<String>,
    /// Longest time between two rounds with a peer, in milliseconds [default: 1000]
    #[arg(long, value_name = "MS")]
    pub(super) sync_interval: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub(super) struct EntryArgs {
    /// Name of the collection
    pub(super) collection: String,
    /// Key of the entry; one that starts with `-` goes after `--`
    #[arg(id = "entry_key", value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    pub(super) key: String,
}

#[derive(Debug, clap::Args)]
pub(super) struct ValueArgs {
    #[command(flatten)]
    pub(super) entry: EntryArgs,
    /// Value as JSON; `-` reads stdin
    #[arg(value_name = "JSON", allow_negative_numbers = true)]
    pub(super) value: String,
}

#[derive(Debug, clap::Args)]
pub(super) struct ElementArgs {
    #[command(flatten)]
    pub(super) entry: EntryArgs,
    /// Elements, each as JSON; `-` reads one from stdin
    #[arg(value_name = "JSON", required = true, allow_negative_numbers = true)]
    pub(super) elements: Vec<String>,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct ResolutionArgs {
    /// Host whose version is kept, or the id of that version
    #[arg(long, value_name = "HOST", allow_hyphen_values = true)]
    pub(super) keep: Option<String>,
    /// New value as JSON; `-` reads stdin
    #[arg(long, value_name = "JSON", allow_negative_numbers = true)]
    pub(super) value: Option<String>,
    /// Keep the value that reads return now
    #[arg(long)]
    current: bool,
    /// Delete the entry
    #[arg(long)]
    pub(super) delete: bool,
}

impl ResolutionArgs {
    /// Returns the request that settles the conflict `id`.
    pub(crate) fn body(&self, id: Option<&str>) -> Result<Value, Refusal> {
        let (name, choice) = match (&self.keep, &self.value) {
            (Some(version), _) => ("keep", version.as_str().into()),
            (_, Some(value)) => ("value", parse_json(value)?),
            _ => (if self.delete { "delete" } else { "current" }, Value::Bool(true)),
        };
        Ok(value!({ name: choice, "id": id }))
    }
}
