"""Fault tests of whole servers: `cargo xtask faults SCENARIO`. Start at `faults.table`."""
