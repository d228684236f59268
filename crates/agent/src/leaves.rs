//! Leaf certificates and their renewal.
