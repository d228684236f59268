"""Ordinary accidents and mistakes of operating a server."""
