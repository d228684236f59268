//! Clusters of real processes on the loopback, with their data on disk.
mod acl_commands; // proconsul acl
mod acl_rollout; // ACLs turned on and off one server at a time
mod admin_token; // tokens of the commands that use the admin listener
mod bad_days; // surroundings that fail or surprise
mod calls; // reads and writes of keys, and a load of them
mod connect; // proconsul connect ca
mod descriptors; // clients that take all connections
mod disk; // a full disk and damaged files
mod doctor; // servers that differ, and newer agents
mod entries; // config and intention commands
mod explain; // explain chain
mod faults; // kills, pauses, restarts and the loss of a quorum
mod gateway; // the router's example in front of the servers
mod identity; // ids, and starts that must not happen
mod metrics; // metrics of clusters
pub(crate) mod migrate; // Consul's data directory, and the way back
mod newer_fields; // config-entry fields of Consul 1.22 to 2.1
mod operator; // operator commands and doctor
mod peering; // peering commands
mod restarts; // checks and sessions over a restart of an agent
mod rights; // explanations, the dry run, and the log
pub(crate) mod servers; // servers that are started, stopped and started again
mod start; // a cluster of one, and refusals to start
