"""The servers and clients on grpcio and grpc-java."""
