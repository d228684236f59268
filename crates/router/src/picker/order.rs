//! The policies by which Consul's agents and servers choose a server.

/// Rule by which a server is chosen for a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Order {
    /// Consul's rule: every call goes to the first server of the list, and a server that fails moves to the end.
    ///
    /// The list is shuffled every few minutes. If no server of a datacenter responds to a ping, that datacenter gets no calls until a
    /// server responds.
    Consul,
    /// Balances the calls that any server may answer by round robin, unless another server is clearly faster or less busy.
    ///
    /// All other calls go to the first server of the list, as in Consul. A circuit breaker excludes a server that has failed several times
    /// in a row, until a probe succeeds.
    #[default]
    Balanced,
}
