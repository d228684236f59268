//! Defines the Raft configuration, which lists a cluster's servers, and the membership changes that alter one server at a time.
use bytes::Bytes;
use proconsul_msgpack::{DecodeError, Wire, from_slice, to_vec};

/// A server of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Server {
    /// Id that stays the same for the server's life: Consul's node id.
    pub id: String,
    /// Address at which the other servers reach this server, as `IP:PORT`.
    pub address: String,
    /// True if it counts for elections and commits.
    pub voter: bool,
}

/// Servers of a cluster, in the order in which they were added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// The servers.
    pub servers: Vec<Server>,
}

/// A Raft membership change, which adds, updates, demotes or removes a single server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds the server, or updates the address of the server with its id, and promotes it if it is to be a voter. It
    /// never demotes a voter. See [`Raft::change`](crate::Raft::change) for how a new voter catches up first.
    Add(Server),
    /// Makes the server with this id a non-voter.
    Demote(String),
    /// Removes the server with this id.
    Remove(String),
}

#[derive(Clone, Debug, Default, Wire)]
struct WireConfiguration {
    #[wire(nil_when_empty)]
    servers: Vec<WireServer>,
}

#[derive(Clone, Debug, Default, Wire)]
struct WireServer {
    /// hashicorp/raft's code for the voting right: 0 is a voter, 1 a non-voter, and 2 a staging server, which has no vote either.
    suffrage: i64,
    #[wire("ID")]
    id: String,
    address: String,
}

impl Configuration {
    /// Decodes the content of a configuration entry.
    ///
    /// # Errors
    /// The bytes are not a valid configuration.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let server = |WireServer { suffrage, id, address }| Server { id, address, voter: suffrage == 0 };
        Ok(Self { servers: from_slice::<WireConfiguration>(bytes)?.servers.into_iter().map(server).collect() })
    }

    /// Encodes the content of a configuration entry.
    pub fn encode(&self) -> Bytes {
        let server = |Server { id, address, voter }| WireServer { suffrage: i64::from(!voter), id, address };
        let servers = self.servers.iter().cloned().map(server).collect();
        // Encoding fails only for a string or list whose length exceeds 32 bits, which no configuration has.
        to_vec(&WireConfiguration { servers }).unwrap_or_default().into()
    }

    /// The server with this id.
    pub fn server(&self, id: &str) -> Option<&Server> {
        self.servers.iter().find(|server| server.id == id)
    }

    /// Servers that vote.
    pub fn voters(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(|server| server.voter)
    }

    /// True if the server with this id votes.
    pub fn is_voter(&self, id: &str) -> bool {
        self.server(id).is_some_and(|server| server.voter)
    }

    /// Number of voters that make a majority.
    pub fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Returns the configuration after a change. Removing or demoting an unknown server changes nothing.
    #[must_use]
    pub fn changed(&self, change: &Change) -> Self {
        let mut servers = self.servers.clone();
        match change {
            Change::Add(new) => match servers.iter_mut().find(|server| server.id == new.id) {
                Some(known) => *known = Server { voter: known.voter || new.voter, ..new.clone() },
                None => servers.push(new.clone()),
            },
            Change::Demote(id) => servers.iter_mut().for_each(|server| server.voter &= server.id != *id),
            Change::Remove(id) => servers.retain(|server| server.id != *id),
        }
        Self { servers }
    }

    /// Checks that a cluster can run with this configuration.
    ///
    /// # Errors
    /// An id or address is empty or occurs twice, or there is no voter.
    pub fn check(&self) -> Result<(), String> {
        for (at, Server { id, address, .. }) in self.servers.iter().enumerate() {
            let earlier = &self.servers[..at];
            if id.is_empty() {
                return Err(format!("empty ID in configuration: {address}"));
            } else if address.is_empty() {
                return Err(format!("empty address in configuration: {id}"));
            } else if earlier.iter().any(|server| server.id == *id) {
                return Err(format!("found duplicate ID in configuration: {id}"));
            } else if earlier.iter().any(|server| server.address == *address) {
                return Err(format!("found duplicate address in configuration: {address}"));
            }
        }
        self.voters().next().map(drop).ok_or_else(|| "need at least one voter in configuration".to_owned())
    }
}
