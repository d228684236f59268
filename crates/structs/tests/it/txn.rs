//! The limit on the operations of a transaction.

use proconsul_structs::txn::{OPS_MAX, TxnOp, TxnRequest};

fn request(steps: usize) -> Vec<u8> {
    let mut bytes = b"\x82\xa3Ops\xdd".to_vec();
    bytes.extend(u32::try_from(steps).expect("few").to_be_bytes());
    bytes.extend(std::iter::repeat_n(0x80, steps));
    bytes.extend(b"\xaaDatacenter\xa3dc1");
    bytes
}

#[test]
fn one_step_too_many_is_kept_and_the_rest_is_not() {
    for (steps, kept) in [(0, 0), (OPS_MAX, OPS_MAX), (OPS_MAX + 1, OPS_MAX + 1), (1_000_000, OPS_MAX + 1)] {
        let read: TxnRequest = proconsul_msgpack::from_slice(&request(steps)).expect("it is read");
        assert_eq!(read.ops.map(|ops| ops.len()), Some(kept));
        assert_eq!(read.datacenter, "dc1", "what follows is read");
    }
}

#[test]
fn a_step_that_says_nothing_takes_little_room() {
    assert!(size_of::<TxnOp>() <= 64, "{}", size_of::<TxnOp>());
}

#[test]
fn no_steps_are_not_an_empty_list_of_them() {
    for (ops, read) in [(&b"\x81\xa3Ops\xc0"[..], None), (b"\x81\xa3Ops\x90", Some(vec![]))] {
        assert_eq!(proconsul_msgpack::from_slice::<TxnRequest>(ops).expect("it is read").ops, read);
    }
}

#[test]
fn steps_that_are_promised_and_not_there_are_missing() {
    let bytes = request(3);
    for cut in 0..bytes.len() {
        assert!(proconsul_msgpack::from_slice::<TxnRequest>(&bytes[..cut]).is_err(), "{cut}");
    }
}
