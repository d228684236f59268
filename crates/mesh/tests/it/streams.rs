//! The dials of `Mesh::connect`.
use futures_util::future::select_all;
use serde_json::json;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};

use crate::{
    datacenter::{Datacenter, soon, until},
    service::{ANY_PORT, server},
};

/// Lists three ports as the instances of `billing`. They accept connections, and send nothing.
async fn silent_instances(datacenter: &Datacenter) -> Vec<TcpListener> {
    let mut listeners = Vec::new();
    for id in ["a", "b", "c"] {
        let listener = TcpListener::bind(ANY_PORT).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let listed = json!({"ID": id, "Name": "billing", "Port": port, "Connect": {"Native": true}});
        datacenter.put("agent/service/register", listed).await;
        listeners.push(listener);
    }
    until("they are listed", async || datacenter.get("health/connect/billing").await[2].is_object()).await;
    listeners
}

async fn accept(listeners: &[TcpListener]) -> TcpStream {
    let (accepted, ..) = soon(select_all(listeners.iter().map(|listener| Box::pin(listener.accept())))).await;
    accepted.unwrap().0
}

#[tokio::test]
async fn each_silent_instance_adds_a_dial_and_the_slow_first_dial_can_still_win() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("billing", "allow").await;
    let billing = datacenter.join("billing").await.register(server("a")).already_registered();
    let billing = billing.bind(ANY_PORT).await.unwrap();
    let listeners = silent_instances(&datacenter).await;
    let shop = datacenter.join("shop").await;
    let connecting = tokio::spawn(async move { shop.connect("billing").await });

    let mut first = accept(&listeners).await;
    let later = [accept(&listeners).await, accept(&listeners).await];
    let mut addresses = [&first, &later[0], &later[1]].map(|dial| dial.local_addr().unwrap());
    let slow = addresses[0];
    addresses.sort();
    assert!(addresses.is_sorted_by(|one, next| one < next), "an instance was dialled twice: {addresses:?}");

    let mut instance = TcpStream::connect(billing.address()).await.unwrap();
    tokio::spawn(async move { copy_bidirectional(&mut first, &mut instance).await });
    assert_eq!(soon(connecting).await.unwrap().unwrap().peer_address(), slow);
}
