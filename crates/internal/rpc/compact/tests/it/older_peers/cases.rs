//! The values of `older_peers.txt`.
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6},
    time::Duration,
};

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::check;
use crate::lossy::*;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Event {
    Tick,
    Key(u32),
    Move(i32, i32),
    Rename { id: u128 },
}

pub(super) fn check_all() {
    let (size, scoped) = (ByteSize(5_400_000_000), SocketAddrV6::new(Ipv6Addr::LOCALHOST, 80, 0, 7));
    check("volume", &(size, scoped, tagged(ByteSize(1025))), true);
    check("buffered", &flat(size), true);
    check("keyed", &BTreeMap::from([(size, (scoped, Millis(1500)))]), true);
    check("ports", &tagged((BTreeMap::from([(80, 1)]), Body::Binary("ab".into()))), true);
    check("addresses", &(IpAddr::from([10, 0, 0, 1]), tagged(SocketAddr::from(scoped)), Uuid::max()), true);
    check("numbers", &(vec![200_u8; 17], [[-300_i64; 8]], tagged(vec![0.1_f32; 17]), vec![u64::MAX; 17]), true);
    check("events", &[Event::Tick, Event::Key(7), Event::Move(-1, 1), Event::Rename { id: u128::MAX }], true);
    check("idiom", &[None, Some(None), Some(Some(1))].map(|value| Present::<Option<u8>> { value }), true);
    check("outlined", &(size, vec!["a text".repeat(3); 40]), true);

    let at = |millis| Stamp(Duration::from_millis(millis));
    check("rotation", &(ByteSize::mb(100), Keep::Size(ByteSize::gb(5))), false);
    check("job", &(Millis(2500), tagged(Millis(1500))), false);
    check("lock", &(at(10_250), flat(at(70_250))), false);
}
