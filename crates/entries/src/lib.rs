//! Config entries: defaults, validation and hashes.
