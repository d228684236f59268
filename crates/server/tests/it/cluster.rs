//! Clusters of servers with data directories, in one process.
mod acl_replication; // ACL records in two datacenters
mod admin_acl; // ACLs on the admin listeners
mod api_gateways; // routes bound by the leader
mod auto_config; // first configurations of agents
mod behind; // a follower that holds a snapshot back
mod connect; // the certificate authority
mod data_dir; // starts without the log, and on Consul's
mod federation; // federation states and failover between two datacenters
mod grpc; // gRPC on a follower
mod isolation; // Raft's share of the port and of run time
mod local_tokens; // local tokens on calls for another datacenter
mod login; // auth methods, binding rules, logins
mod membership; // servers that come and go
mod mixed; // restraint among Consul servers
mod peering; // peerings between clusters
mod reads; // default, consistent and stale reads
mod replication; // writes, snapshots, leader tasks, TLS
mod rights; // tokens on followers and between datacenters
mod support; // clusters and calls
mod tls_rollout; // mTLS turned on by reloads
