use super::*;

#[test]
fn clients_of_the_grpc_ports_have_longer_to_answer_a_ping_as_in_consul() {
    let new = |listener| {
        Surface::with_methods(
            [],
            listener,
            Arc::default(),
            Arc::new(RequestLimits::new(RequestRates::default(), || true)),
        )
    };
    assert_eq!(new(GrpcListener::External).keepalive_timeout().as_secs(), 20);
    assert_eq!(new(GrpcListener::Internal).keepalive_timeout().as_secs(), 10);
}
