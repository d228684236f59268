//! Gossip: members of the pools, requests and their answers.
use std::{collections::BTreeMap, fmt, str::FromStr};

use regex::Regex;
use serde::{Deserialize, Serialize};

/// A member of a gossip pool, at `/v1/members` and `/v1/members/wan`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// Its name; in the pool between datacenters with a dot and its datacenter.
    pub name: String,
    /// Its IP address and gossip port.
    pub address: String,
    /// Its state.
    pub status: MemberStatus,
    /// Its tags, such as `role`, `dc` and `build`. The member chooses them.
    pub tags: BTreeMap<String, String>,
    /// The version of memberlist's protocol that it speaks.
    pub protocol: u8,
    /// The lowest version that it understands.
    pub protocol_min: u8,
    /// The highest version that it understands.
    pub protocol_max: u8,
    /// Time for which it is in this state.
    pub since_ms: u64,
    /// For a member that is not alive, or was in trouble lately: what was tried and what failed, one sentence each.
    #[serde(default)]
    pub why: Vec<String>,
}

/// State of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberStatus {
    /// It answers.
    #[default]
    Alive,
    /// It has said that it leaves.
    Leaving,
    /// It has left.
    Left,
    /// It does not answer, and has not said that it leaves.
    Failed,
}

impl MemberStatus {
    /// Its name, as serf has it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Leaving => "leaving",
            Self::Left => "left",
            Self::Failed => "failed",
        }
    }
}

/// Regular expression that chooses members by the name of their state.
#[derive(Clone, Debug)]
pub struct StatusPattern(Regex);

impl StatusPattern {
    /// Returns whether it matches a part of the state's name.
    pub fn matches(&self, status: MemberStatus) -> bool {
        self.0.is_match(status.name())
    }
}

impl FromStr for StatusPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Regex::new(text).map(Self).map_err(|error| error.to_string())
    }
}

/// A request about the gossip pools, to `POST /v1/gossip`. `Debug` hides keys and payloads.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum GossipRequest {
    /// Joins the server to a pool.
    Join {
        /// The pool between datacenters, in place of the datacenter's own.
        #[serde(default)]
        wan: bool,
        /// Members to contact: `HOST` or `HOST:PORT`.
        addresses: Vec<String>,
    },
    /// Makes the server leave its pools, and stop.
    Leave,
    /// Marks a failed member as one that has left.
    ForceLeave {
        /// In the pool between datacenters only.
        #[serde(default)]
        wan: bool,
        /// The member's name.
        node: String,
        /// Removes it from the list of members, too.
        #[serde(default)]
        prune: bool,
    },
    /// Lists or changes the encryption keys of all members, in all pools.
    Keyring {
        /// Operation on the keys.
        operation: KeyringOperation,
        /// The key in base64; empty for a list.
        #[serde(default)]
        key: String,
        /// Number of members that relay each answer: 0 to 5.
        #[serde(default)]
        relay_factor: u8,
        /// Asks this datacenter's pool only. For a list.
        #[serde(default)]
        local_only: bool,
    },
    /// Sends a user event to the datacenter.
    Event {
        /// Its name.
        name: String,
        /// Its payload in base64.
        #[serde(default)]
        payload: String,
        /// Regular expression for names of nodes; empty: all.
        #[serde(default)]
        node_filter: String,
        /// Regular expression for names of services; empty: all.
        #[serde(default)]
        service_filter: String,
        /// Regular expression for tags of these services; empty: all.
        #[serde(default)]
        tag_filter: String,
    },
    /// Estimates the round trip time between two members.
    Rtt {
        /// By the coordinates of the pool between datacenters.
        #[serde(default)]
        wan: bool,
        /// The first member's name.
        from: String,
        /// The second member's name; empty: this server.
        #[serde(default)]
        to: String,
    },
}

impl fmt::Debug for GossipRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = serde_json::to_value(self).map_err(|_| fmt::Error)?;
        for secret in ["key", "payload"] {
            if let Some(value) = fields.get_mut(secret) {
                *value = "<hidden>".into();
            }
        }
        write!(f, "{fields}")
    }
}

/// Operation on the encryption keys of the pools.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyringOperation {
    /// Lists the keys.
    #[default]
    List,
    /// Adds a key.
    Install,
    /// Makes an installed key the primary key.
    Use,
    /// Removes a key that does not encrypt.
    Remove,
}

/// The answer to a [`GossipRequest`] that succeeded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "done", rename_all = "snake_case")]
pub enum GossipAnswer {
    /// The server has joined.
    Joined {
        /// Number of members that were contacted.
        nodes: u64,
    },
    /// The server has left.
    Left,
    /// The member is marked as one that has left.
    ForcedLeave,
    /// The members have answered.
    Keyring {
        /// Their answers, by pool.
        pools: Vec<KeyringView>,
    },
    /// The event is sent.
    Event {
        /// Its id.
        id: String,
    },
    /// The estimate.
    Rtt {
        /// The round trip time.
        ms: f64,
        /// The first member's name.
        from: String,
        /// The second member's name.
        to: String,
    },
}

/// Answers of a pool's members to a [`KeyringOperation`]. `Debug` leaves the keys out.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyringView {
    /// True for the pool between datacenters.
    pub wan: bool,
    /// The datacenter of the server that asked the pool.
    pub datacenter: String,
    /// The pool's network segment; empty without one.
    pub segment: String,
    /// Messages of members, by their names.
    pub messages: BTreeMap<String, String>,
    /// Number of members that have a key, by key.
    pub keys: BTreeMap<String, u64>,
    /// Number of members that encrypt with a key, by key.
    pub primary_keys: BTreeMap<String, u64>,
    /// Number of members that were asked.
    pub num_nodes: u64,
    /// The error in words; empty: there was none.
    pub error: String,
}

impl fmt::Debug for KeyringView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyringView")
            .field("wan", &self.wan)
            .field("datacenter", &self.datacenter)
            .field("segment", &self.segment)
            .field("messages", &self.messages)
            .field("num_nodes", &self.num_nodes)
            .field("error", &self.error)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
