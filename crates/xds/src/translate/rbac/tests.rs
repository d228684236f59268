//! Decisions of the RBAC filters.
