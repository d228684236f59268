//! Messages with two representations, from and to the releases 0.1.5 and 0.1.6.
use std::{
    collections::BTreeMap,
    fmt::Debug,
    net::{Ipv6Addr, SocketAddrV6},
    time::Duration,
};

use bytesize::ByteSize;
use proconsul_compact::{decode, decode_verified};
use serde::{Serialize, de::DeserializeOwned};

use crate::{BUDGET, encoded, lossy::*, verified};

fn recorded(name: &str, writer: &str) -> Vec<u8> {
    let start = format!("{name} {writer} ");
    let hex = include_str!("older_peers.txt").lines().find_map(|line| line.strip_prefix(&start)).unwrap();
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

fn check<T: Debug + PartialEq + Serialize + DeserializeOwned>(name: &str, sent: &T, round_trips: bool) {
    let read = |writer| decode_verified::<T>(&recorded(name, writer), BUDGET).unwrap();
    let json = by_json::<T>(sent).ok();
    assert_eq!(&read("0.1.5"), json.as_ref().unwrap_or(sent), "{name}");
    for writer in ["0.1.6", "0.1.6-by-name", "0.1.7"] {
        assert_eq!(&read(writer), if round_trips { sent } else { json.as_ref().unwrap() }, "{name} of {writer}");
    }
    if round_trips {
        assert_eq!(&decode::<T>(&recorded(name, "0.1.6"), BUDGET).unwrap(), sent, "{name}");
    }
    assert_eq!(verified(sent), recorded(name, "0.1.7"), "{name}");
    assert_eq!(encoded(sent), recorded(name, "0.1.6-by-name"), "{name}");
}

#[test]
fn what_0_1_6_delivers_exactly_stays_exact_in_both_directions() {
    let (size, scoped) = (ByteSize(5_400_000_000), SocketAddrV6::new(Ipv6Addr::LOCALHOST, 80, 0, 7));
    check("volume", &(size, scoped, tagged(ByteSize(1025))), true);
    check("buffered", &flat(size), true);
    check("keyed", &BTreeMap::from([(size, (scoped, Millis(1500)))]), true);
    check("ports", &tagged((BTreeMap::from([(80, 1)]), Body::Binary("ab".into()))), true);
}

#[test]
fn a_wrong_choice_of_0_1_6_is_neither_followed_nor_sent() {
    let at = |millis| Stamp(Duration::from_millis(millis));
    check("rotation", &(ByteSize::mb(100), Keep::Size(ByteSize::gb(5))), false);
    check("job", &(Millis(2500), tagged(Millis(1500))), false);
    check("lock", &(at(10_250), flat(at(70_250))), false);
}
