"""Ways in which a caller could bypass the ACLs."""
