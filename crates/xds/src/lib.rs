//! Envoy's configuration service.
