//! The command lines of `proconsul acl token` and `proconsul acl bootstrap`.
use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Token,
    acl::{AclNodeIdentity, AclServiceIdentity},
};

use crate::{
    acl::{
        flags::{Common, Switch},
        grants::{ChangedTemplated, Grants, NewTemplated, any_grant, node_identity, service_identity},
    },
    config::internal::parse_duration,
};

/// Subcommands of `proconsul acl token`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a token.
    Create(Box<Create>),
    /// Clone a token, with its permissions and expiration time.
    Clone {
        /// Description. Default: the description of the original token.
        #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
        description: Option<GoStr>,
        #[command(flatten)]
        one: One,
    },
    /// Print a token.
    Read(Read),
    /// Change a token. Policies and roles stay unless flags name others; identities stay only with --append-… or --merge-….
    Update(Box<Update>),
    /// Delete a token.
    Delete(One),
    /// List all tokens.
    List(Common),
    /// Show the calls and the last use of each token, summed over all servers.
    Usage(Box<super::usage::Arguments>),
}

/// Arguments of `bootstrap`.
#[derive(Debug, Args)]
pub(crate) struct Bootstrap {
    /// File with the secret of the token, a UUID; - reads the standard input. Default: a random one.
    pub(super) file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) common: Common,
}

/// Arguments of a subcommand that names one token.
#[derive(Debug, Args)]
pub(crate) struct One {
    /// Accessor ID, a unique prefix of it, or `anonymous`.
    #[arg(long, visible_alias = "id", value_name = "ID")]
    pub(super) accessor_id: GoStr,
    #[command(flatten)]
    pub(super) common: Common,
}

/// Arguments of `read`.
#[derive(Debug, Args)]
pub(crate) struct Read {
    /// Accessor ID, a unique prefix of it, or `anonymous`.
    #[arg(long, visible_alias = "id", value_name = "ID", required_unless_present = "own")]
    pub(super) accessor_id: Option<GoStr>,
    /// Print the caller's token. This needs no permissions.
    #[arg(long = "self", switch())]
    pub(super) own: bool,
    /// Print the rules of its policies, roles and identities too.
    #[arg(long, switch())]
    pub(super) expanded: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

/// Fields of a token that can change.
#[derive(Debug, Args)]
pub(super) struct Fields {
    /// Human-readable description.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(super) description: Option<GoStr>,
    /// Role by its ID or a unique ID prefix. Repeatable.
    #[arg(long, value_name = "ID")]
    pub(super) role_id: Vec<GoStr>,
    /// Role by its name. Repeatable.
    #[arg(long, value_name = "NAME")]
    pub(super) role_name: Vec<GoStr>,
    #[command(flatten)]
    pub(super) grants: Grants,
}

/// Arguments of `create`.
#[derive(Debug, Args)]
#[command(group(any_grant().args(["role_id", "role_name"])))]
pub(crate) struct Create {
    /// Accessor id. Default: a random one.
    #[arg(long, value_name = "UUID")]
    pub(super) accessor: Option<GoStr>,
    /// Secret id. Default: a random one.
    #[arg(long, value_name = "UUID", value_parser = crate::rpc::secret)]
    pub(super) secret: Option<Token>,
    /// Create a local token, which is valid in this datacenter only.
    #[arg(long, switch())]
    pub(super) local: bool,
    /// Time after which the token expires, 1m at least. Default: never.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(super) expires_ttl: Option<Duration>,
    #[command(flatten)]
    pub(super) fields: Fields,
    #[command(flatten)]
    pub(super) templated: NewTemplated,
    #[command(flatten)]
    pub(super) common: Common,
}

/// Arguments of `update`.
#[derive(Debug, Args)]
pub(crate) struct Update {
    #[command(flatten)]
    pub(super) fields: Fields,
    /// Policy to add, by id. Repeatable.
    #[arg(long, value_name = "ID", conflicts_with_all = ["policy_id", "policy_name"])]
    pub(super) append_policy_id: Vec<GoStr>,
    /// Policy to add, by name. Repeatable.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["policy_id", "policy_name"])]
    pub(super) append_policy_name: Vec<GoStr>,
    /// Role to add, by id. Repeatable.
    #[arg(long, value_name = "ID", conflicts_with_all = ["role_id", "role_name"])]
    pub(super) append_role_id: Vec<GoStr>,
    /// Role to add, by name. Repeatable.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["role_id", "role_name"])]
    pub(super) append_role_name: Vec<GoStr>,
    /// Service identity to add. Repeatable.
    #[arg(long, value_name = "NAME[:DC,…]", value_parser = service_identity, conflicts_with = "service_identity")]
    pub(super) append_service_identity: Vec<AclServiceIdentity>,
    /// Node identity to add. Repeatable.
    #[arg(long, value_name = "NAME:DC", value_parser = node_identity, conflicts_with = "node_identity")]
    pub(super) append_node_identity: Vec<AclNodeIdentity>,
    /// Keep the current policies.
    #[arg(long, switch())]
    pub(super) merge_policies: bool,
    /// Keep the current roles.
    #[arg(long, switch())]
    pub(super) merge_roles: bool,
    /// Keep the current service identities.
    #[arg(long, switch())]
    pub(super) merge_service_identities: bool,
    /// Keep the current node identities.
    #[arg(long, switch())]
    pub(super) merge_node_identities: bool,
    #[command(flatten)]
    pub(super) templated: ChangedTemplated,
    #[command(flatten)]
    pub(super) one: One,
}
