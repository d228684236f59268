//! Configuration of serf.
use std::{fmt, sync::Arc, time::Duration};

use super::members::{Member, Tags};
use crate::{config::Config, keyring::Keyring};

/// An admission policy, which decides which agents may join a gossip pool, and how long failed ones are remembered.
pub trait Rules: Send + Sync + 'static {
    /// Decides whether these members may be in the pool. It is called with all members of the other pool during a join,
    /// and with a single member when one announces itself.
    ///
    /// # Errors
    /// The reason why they may not be in the pool. It is shown on both sides.
    fn admit(&self, members: &[Member]) -> Result<(), String>;

    /// Time after which a failed member is forgotten, given the pool's `default`.
    fn reconnect_timeout(&self, member: &Member, default: Duration) -> Duration {
        let _ = member;
        default
    }
}

/// Persists a pool's encryption keys across restarts.
pub trait KeyStore: Send + Sync + 'static {
    /// Saves the keys before they are in effect.
    ///
    /// # Errors
    /// The reason why they cannot be saved. The change is refused then, unless the store [retries](Self::retries).
    fn save(&self, keyring: &Keyring) -> Result<(), String>;

    /// Returns true if the store repeats a failed save by itself. The change then takes effect although the member reports the failure,
    /// so that a key rotation does not cut off a member whose disk is full.
    fn retries(&self) -> bool {
        false
    }
}

/// Lets every member in.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllowAll;

impl Rules for AllowAll {
    fn admit(&self, _members: &[Member]) -> Result<(), String> {
        Ok(())
    }
}

/// Configuration of a member.
#[derive(Clone)]
pub struct SerfConfig {
    /// Name, unique in the pool.
    pub name: String,
    /// Tags that all members see.
    pub tags: Tags,
    /// Memberlist's timing and limits.
    pub memberlist: Config,
    /// Version of memberlist's protocol that this member speaks.
    pub memberlist_protocol: u8,
    /// Version of serf's protocol that this member speaks.
    pub protocol: u8,
    /// Rules for who may be in the pool.
    pub rules: Arc<dyn Rules>,
    /// Persists keys that are changed at run time. With `None`, such changes are lost when the member stops.
    pub key_store: Option<Arc<dyn KeyStore>>,
    /// Time after which a failed member is forgotten.
    pub reconnect_timeout: Duration,
    /// Time after which a member that left is forgotten.
    pub tombstone_timeout: Duration,
    /// Interval at which failed and left members whose timeout has expired are removed from the member list.
    pub reap_interval: Duration,
    /// Interval at which a failed member is tried again.
    pub reconnect_interval: Duration,
    /// The longest time for which a graceful leave waits for each of its two messages to be gossiped.
    pub broadcast_timeout: Duration,
    /// Time for which a leaving member still responds to probes, so that nobody suspects it before the leave has
    /// spread.
    pub leave_propagate_delay: Duration,
    /// Longest user event, name and payload together, in bytes. An event must also fit one packet of [`Config::packet_bytes_max`].
    pub event_bytes_max: usize,
    /// Longest query, and longest answer to one, in bytes. A query must also fit one packet of [`Config::packet_bytes_max`].
    pub query_bytes_max: usize,
    /// Lower bound for the capacity of each broadcast queue. The capacity is this number or twice the number of
    /// members, whichever is larger.
    pub queue_depth_min: usize,
}

impl SerfConfig {
    /// Lowest version of serf's protocol that this crate understands.
    pub const PROTOCOL_MIN: u8 = 2;
    /// Highest version of serf's protocol that this crate understands.
    pub const PROTOCOL_MAX: u8 = 5;

    /// Creates a configuration with Consul's default timing.
    pub fn new(name: impl Into<String>, tags: Tags, memberlist: Config) -> Self {
        Self {
            name: name.into(),
            tags,
            memberlist,
            memberlist_protocol: 2,
            protocol: 4,
            rules: Arc::new(AllowAll),
            key_store: None,
            reconnect_timeout: Duration::from_secs(3 * 24 * 3600),
            tombstone_timeout: Duration::from_secs(24 * 3600),
            reap_interval: Duration::from_secs(15),
            reconnect_interval: Duration::from_secs(30),
            broadcast_timeout: Duration::from_secs(5),
            leave_propagate_delay: Duration::from_secs(3),
            event_bytes_max: 512,
            query_bytes_max: 1024,
            queue_depth_min: 4096,
        }
    }
}

impl fmt::Debug for SerfConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SerfConfig").field("name", &self.name).field("tags", &self.tags).finish_non_exhaustive()
    }
}
