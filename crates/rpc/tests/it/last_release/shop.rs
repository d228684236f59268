//! The service and the calls that `shop.txt` was recorded from. This file compiles with the last release as it is.
use std::{collections::BTreeMap, net::IpAddr};

use bytes::Bytes;
use proconsul_rpc::{Client, Result, Streaming, TypedError, Watched};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Order {
    from: IpAddr,
    photo: Bytes,
    total: u128,
    weight: f32,
    counts: BTreeMap<i8, Option<String>>,
    states: Vec<State>,
    payment: Payment,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum State {
    Open,
    Sent(u8, char),
    Lost { since: i64 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "by")]
enum Payment {
    Card { receipt: Bytes },
}

#[derive(Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
#[error("rejected")]
pub(crate) struct Rejected(Order);

macro_rules! shop {
    ($name:ident $(, $option:ident)?) => {
        #[proconsul_rpc::service($($option)?)]
        pub(crate) trait $name {
            async fn copy(&self, order: Order) -> Result<Order> {
                Ok(order)
            }
            #[rpc(typed_error)]
            async fn reject(&self, order: Order, _note: Option<String>) -> Result<(), Rejected> {
                Err(Rejected(order))
            }
            async fn relay(&self, orders: Streaming<Order>) -> Result<Streaming<Order>> {
                Ok(orders)
            }
            #[rpc(watch)]
            async fn follow(&self, order: Order) -> Result<Watched<Order>> {
                Ok(Watched::new(order))
            }
        }
        impl $name for () {}
    };
}

shop!(Shop);
shop!(Standard, standard_msgpack);

/// Calls the method with this name, and checks its result.
pub(crate) async fn call(client: &Client, method: &str) {
    let order = || Order {
        from: [10, 0, 0, 7].into(),
        photo: Bytes::from_static(b"\xff\0"),
        total: 1 << 40,
        weight: 0.5,
        counts: [(-1, None), (2, Some("two".into()))].into(),
        states: vec![State::Open, State::Sent(200, 'é'), State::Lost { since: -300 }],
        payment: Payment::Card { receipt: "paid".into() },
    };
    macro_rules! call {
        ($shop:expr, $name:expr) => {
            match $name {
                "Copy" => $shop.copy(order()).await.unwrap(),
                "Reject" => match $shop.reject(order(), None).await {
                    Err(TypedError::Declared(Rejected(order))) => order,
                    other => panic!("{other:?}"),
                },
                "Relay" => {
                    let mut orders = $shop.relay(Streaming::of([order()])).await.unwrap();
                    let first = orders.message().await.unwrap().unwrap();
                    assert_eq!(orders.message().await.unwrap(), None);
                    first
                }
                _ => $shop.follow(order()).changed().await.unwrap(),
            }
        };
    }
    let arrived = match method.split_once('.').unwrap() {
        ("Shop", name) => call!(ShopClient::new(client), name),
        (_, name) => call!(StandardClient::new(client), name),
    };
    assert_eq!(arrived, order(), "{method}");
}
