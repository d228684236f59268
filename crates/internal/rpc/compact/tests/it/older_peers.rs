//! Recorded messages with the envelope of version 1, which `proconsul rpc call` of release 0.2.0 sends.
mod cases; // the recorded values

use std::fmt::Debug;

use proconsul_compact::{decode, decode_verified};
use serde::{Serialize, de::DeserializeOwned};

use crate::{BUDGET, encoded, lossy::by_json, verified};

fn recorded(name: &str, sender: &str) -> Vec<u8> {
    let start = format!("{name} {sender} ");
    let hex = include_str!("older_peers.txt").lines().find_map(|line| line.strip_prefix(&start)).unwrap();
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// `is_exact`: the value arrives as it was sent, and otherwise as in JSON.
fn check<T: Debug + PartialEq + Serialize + DeserializeOwned>(name: &str, sent: &T, is_exact: bool) {
    let (typed, by_name) = (recorded(name, "typed"), recorded(name, "by-name"));
    let json = by_json::<T>(sent).ok();
    let expected = if is_exact { sent } else { json.as_ref().unwrap() };
    for message in [&typed, &by_name, &verified(sent), &encoded(sent)] {
        assert_eq!(&decode_verified::<T>(message, BUDGET).unwrap(), expected, "{name}");
    }
    assert_eq!(&decode::<T>(&typed, BUDGET).unwrap(), expected, "{name}");
}

#[test]
fn its_messages_are_read() {
    cases::check_all();
}
