"""Hosts that change their program or restart, with the same files and the same data directory."""
