//! Consul's ACL rule language, and the decisions that follow from it.
