//! A pool that is given a stream which holds its bytes until a flush, as TLS does.
use proconsul_gossip::{Config, Pool, PoolOptions, SerfConfig, Tags};
use proconsul_testkit::Buffering;
use tokio::net::TcpListener;

#[tokio::test]
async fn a_member_joins_over_a_stream_that_buffers() {
    let start = async |name: &str| {
        let bind = ([127, 0, 0, 1], 0).into();
        let options = PoolOptions { bind, advertise: None, snapshot: None, rejoin_after_leave: false, label: "test" };
        Pool::start(SerfConfig::new(name, Tags::new(), Config::lan()), options).await.unwrap()
    };
    let ((one, _events), (two, _other_events)) = (start("one").await, start("two").await);
    let gateway = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = [gateway.local_addr().unwrap().to_string()];
    for seed in 0..4 {
        let serving = async {
            let (stream, from) = gateway.accept().await.unwrap();
            one.serve_stream(Buffering::new(stream, seed), from).await;
        };
        tokio::join!(serving, two.join(&addresses, false)).1.unwrap();
    }
    assert_eq!(two.members().len(), 2);
}
