//! The part of Envoy's API that Consul's mesh uses.
