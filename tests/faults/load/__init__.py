"""Calls that must not hurt other callers, and costs that must not grow with the state store.

Figures are the server's CPU time and memory wherever possible, so that they depend little on the machine's load.
"""
