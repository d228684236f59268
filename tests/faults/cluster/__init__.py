"""Clusters in network namespaces, which are disturbed while a workload runs, and judged by its history.

One module per scenario. `harness` has what they share; `client/` is the Go program that runs and judges the workload.
"""
