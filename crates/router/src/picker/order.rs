//! Order in which servers are asked.

/// Rule by which a server is chosen for a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Order {
    /// Consul's: always the first of the list, which moves to its end when it fails. The list is shuffled every few minutes. A
    /// datacenter whose servers all failed to answer a ping gets no calls until one answers.
    Consul,
    /// Balances: a call that any server may answer goes to each server in turn, unless another is clearly faster or less busy. Others go
    /// to the first of Consul's list. A server that failed several times in a row is left out until a trial call succeeds.
    #[default]
    Balanced,
}
