//! The typed entry of a client agent.
