//! Command lines, and the requests that they stand for.
use std::{convert::Infallible, fmt, str::FromStr};

use anyhow::{Result, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::{ArgGroup, Args, Subcommand, builder::NonEmptyStringValueParser};
use proconsul_admin::view::{GossipRequest, KeyringOperation, StatusPattern};
use proconsul_server::EncryptionKey;

use super::request::AdminAccess;
use crate::admin::listener::AdminListener;

/// Most members that relay each answer to `keyring`, as in Consul.
const RELAY_FACTOR_MAX: u8 = 5;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the members of the cluster.
    Members(MembersArguments),
    /// List the servers that RPCs are forwarded to, and the state that decides which server is chosen.
    Servers(ServersArguments),
    /// Join the server to a cluster, by addresses of its members.
    Join(JoinArguments),
    /// Make the server leave its cluster, and stop.
    Leave(AdminAccess),
    /// Force a failed member into the left state. A member that is still running rejoins.
    ForceLeave(ForceLeaveArguments),
    /// Generate a gossip encryption key.
    Keygen,
    /// List or change the gossip encryption keys on all members.
    Keyring(KeyringArguments),
    /// Send a user event to the datacenter.
    Event(EventArguments),
    /// Estimate the round trip time between two members, by their network coordinates.
    Rtt(RttArguments),
}

/// Arguments of `proconsul members`.
#[derive(Debug, Args)]
pub(crate) struct MembersArguments {
    #[command(flatten)]
    pub(super) access: AdminAccess,
    /// Show only members that match this filter expression. It needs the HTTP API.
    #[arg(long, value_name = "EXPRESSION")]
    pub(super) filter: Option<String>,
    /// List the servers of all datacenters instead of the members of this one.
    #[arg(long)]
    pub(super) wan: bool,
    /// Show all tags.
    #[arg(long)]
    pub(super) detailed: bool,
    /// Show only members whose status matches: alive, leaving, left or failed.
    #[arg(long, value_name = "REGEX")]
    pub(super) status: Option<StatusPattern>,
    /// Show only members in this network segment of Consul Enterprise; _all: in any.
    #[arg(long, value_name = "SEGMENT")]
    pub(super) segment: Option<String>,
    /// Explain below the table why members are not alive, or had problems recently.
    #[arg(long)]
    pub(super) why: bool,
}

/// Arguments of `proconsul servers`.
#[derive(Debug, Args)]
pub(crate) struct ServersArguments {
    #[command(flatten)]
    pub(super) listener: AdminListener,
    /// Show only this datacenter.
    #[arg(long, value_name = "DC")]
    pub(super) datacenter: Option<String>,
}

/// Arguments of `proconsul join`.
#[derive(Debug, Args)]
pub(crate) struct JoinArguments {
    #[command(flatten)]
    pub(super) access: AdminAccess,
    /// Join the WAN pool, by addresses of servers.
    #[arg(long)]
    pub(super) wan: bool,
    /// Members to contact. The default port is the gossip port: 8301, or 8302 with --wan.
    #[arg(required = true, value_name = "HOST[:PORT]")]
    pub(super) addresses: Vec<String>,
}

impl JoinArguments {
    pub(super) fn request(&self, address: &str) -> GossipRequest {
        GossipRequest::Join { wan: self.wan, addresses: vec![address.to_owned()] }
    }
}

/// Arguments of `proconsul force-leave`.
#[derive(Debug, Args)]
pub(crate) struct ForceLeaveArguments {
    #[command(flatten)]
    pub(super) access: AdminAccess,
    /// Remove it from the list of members, too.
    #[arg(long)]
    prune: bool,
    /// Remove the member from the WAN pool only.
    #[arg(long)]
    wan: bool,
    /// Name of the member, as `proconsul members` shows it.
    #[arg(value_name = "NODE")]
    node: String,
}

impl ForceLeaveArguments {
    pub(super) fn request(&self) -> GossipRequest {
        GossipRequest::ForceLeave { wan: self.wan, node: self.node.clone(), prune: self.prune }
    }
}

/// Arguments of `proconsul keyring`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("operation").required(true))]
pub(crate) struct KeyringArguments {
    #[command(flatten)]
    pub(super) access: AdminAccess,
    /// List the keys, with the number of members that have each.
    #[arg(long, group = "operation")]
    list: bool,
    /// List the primary keys, with the number of members that use each.
    #[arg(long, group = "operation")]
    pub(super) list_primary: bool,
    /// Add a key to all members.
    #[arg(long, group = "operation", value_name = "KEY")]
    install: Option<Key>,
    /// Make this key the primary key, which encrypts. It must be installed already.
    #[arg(long = "use", group = "operation", value_name = "KEY")]
    use_key: Option<Key>,
    /// Remove a key from all members. It must not be the primary key.
    #[arg(long, group = "operation", value_name = "KEY")]
    remove: Option<Key>,
    /// Number of other members that also relay each response: 0 to 5.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = |text: &str| crate::number::within(text, 0..=RELAY_FACTOR_MAX))]
    relay_factor: u8,
    /// Query only the members of this datacenter when listing keys.
    #[arg(long, conflicts_with_all = ["install", "use_key", "remove"])]
    local_only: bool,
}

impl KeyringArguments {
    /// The operation, and the key that it is for.
    fn change(&self) -> (KeyringOperation, Option<&Key>) {
        match (&self.install, &self.use_key, &self.remove) {
            (Some(key), _, _) => (KeyringOperation::Install, Some(key)),
            (_, Some(key), _) => (KeyringOperation::Use, Some(key)),
            (_, _, Some(key)) => (KeyringOperation::Remove, Some(key)),
            (None, None, None) => (KeyringOperation::List, None),
        }
    }

    pub(super) fn operation(&self) -> KeyringOperation {
        self.change().0
    }

    /// The request.
    ///
    /// # Errors
    /// The key has no valid form.
    pub(super) fn request(&self) -> Result<GossipRequest> {
        let (operation, key) = self.change();
        let key = key.map(Key::checked).transpose()?.unwrap_or_default();
        Ok(GossipRequest::Keyring { operation, key, relay_factor: self.relay_factor, local_only: self.local_only })
    }
}

/// A key on the command line. `Debug` hides it.
#[derive(Clone)]
struct Key(String);

impl Key {
    fn checked(&self) -> Result<String> {
        let is_valid = STANDARD.decode(&self.0).is_ok_and(|bytes| EncryptionKey::new(bytes).is_some());
        ensure!(is_valid, "a key has 16, 24 or 32 bytes in base64: `proconsul keygen` makes one");
        Ok(self.0.clone())
    }
}

impl FromStr for Key {
    type Err = Infallible;

    /// Accepts every text, so that none is ever quoted in an error.
    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

/// Arguments of `proconsul event`.
#[derive(Debug, Args)]
pub(crate) struct EventArguments {
    #[command(flatten)]
    pub(super) access: AdminAccess,
    /// Name of the event.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Send the event only to nodes whose name matches.
    #[arg(long, value_name = "REGEX", default_value = "")]
    node: String,
    /// Send the event only to nodes with a service whose name matches.
    #[arg(long, value_name = "REGEX", default_value = "")]
    service: String,
    /// Send the event only to nodes with such a service that has a matching tag.
    #[arg(long, value_name = "REGEX", default_value = "", requires = "service")]
    tag: String,
    /// Payload of the event.
    #[arg(value_name = "PAYLOAD", default_value = "")]
    payload: String,
}

impl EventArguments {
    pub(super) fn request(&self) -> GossipRequest {
        GossipRequest::Event {
            name: self.name.clone(),
            payload: STANDARD.encode(&self.payload),
            node_filter: self.node.clone(),
            service_filter: self.service.clone(),
            tag_filter: self.tag.clone(),
        }
    }
}

/// Arguments of `proconsul rtt`.
#[derive(Debug, Args)]
pub(crate) struct RttArguments {
    #[command(flatten)]
    pub(super) access: AdminAccess,
    /// Use the coordinates of the WAN pool.
    #[arg(long)]
    wan: bool,
    /// Name of a member, as `proconsul members` shows it; with --wan NODE.DATACENTER.
    #[arg(value_name = "NODE1")]
    from: String,
    /// Name of another member. Default: the server that receives the request.
    #[arg(value_name = "NODE2", default_value = "", hide_default_value = true)]
    to: String,
}

impl RttArguments {
    /// The request.
    ///
    /// # Errors
    /// A name has no datacenter, and needs one.
    pub(super) fn request(&self) -> Result<GossipRequest> {
        let mut names = [&self.from, &self.to].into_iter().filter(|name| !name.is_empty());
        if let Some(name) = names.find(|name| self.wan && !name.contains('.')) {
            bail!(
                "{name:?} has no datacenter: with --wan, a name is NODE.DATACENTER, as `proconsul members --wan` shows it"
            );
        }
        Ok(GossipRequest::Rtt { wan: self.wan, from: self.from.clone(), to: self.to.clone() })
    }
}

#[cfg(test)]
mod tests;
