"""Real Envoys with real traffic, in a network namespace of the run. The `envoy` on the PATH is used."""
