"""Tests of the harness itself, above all that its judges can fail. They start no server."""
