"""Ways in which a cluster could lose acknowledged writes, or end with two states for one log."""
