use super::*;

fn check(written: &[u8], method: &[u8], seq: u64) {
    let (header, used) = read_request_header(written).expect("a header").expect("all of it");
    assert_eq!((header.method.as_ref(), header.seq.0, used), (method, seq, written.len()));
    for cut in 0..written.len() {
        assert_eq!(read_request_header(&written[..cut]), Ok(None), "cut at {cut}");
    }
}

#[test]
fn every_form_that_go_accepts_is_a_header() {
    check(b"\x82\xa3Seq\x01\xadServiceMethod\xabStatus.Ping", b"Status.Ping", 1);
    check(b"\x82\xadServiceMethod\xabStatus.Ping\xa3Seq\x01", b"Status.Ping", 1);
    check(b"\x92\xabStatus.Ping\x01", b"Status.Ping", 1);
    check(b"\x94\xabStatus.Ping\x01\x02\x91\x03", b"Status.Ping", 1);
    check(b"\xde\x00\x02\xa3Seq\xcd\x01\x00\xadServiceMethod\xabStatus.Ping", b"Status.Ping", 256);
    check(b"\x82\xd9\x03Seq\x01\xd9\x0dServiceMethod\xd9\x0bStatus.Ping", b"Status.Ping", 1);
    check(b"\x82\xa3Seq\xcf\xff\xff\xff\xff\xff\xff\xff\xff\xadServiceMethod\xa1x", b"x", u64::MAX);
    check(b"\x83\xa3Seq\x01\xa5Extra\x81\xa1a\x92\x01\x02\xadServiceMethod\xa1x", b"x", 1);
    check(b"\xc0", b"", 0);
}

#[test]
fn a_third_value_in_a_list_is_no_timeout() {
    let (header, _) = read_request_header(b"\x93\xa1x\x01\x02").expect("a header").expect("all of it");
    assert_eq!(header.timeout, None);
}

#[test]
fn bytes_that_are_no_header_are_an_error() {
    for bytes in [&b"hello world"[..], b"\xff\xff", b"\x00", b"\xd4\x01\x00", b"\x82\xa3Seq\xff\xadServiceMethod\xa1x"]
    {
        assert!(read_request_header(bytes).is_err(), "{bytes:02x?}");
    }
}

#[test]
fn written_headers_are_read_back() {
    for seq in [0, 1, 127, 128, 255, 256, 65535, 65536, u64::from(u32::MAX), u64::from(u32::MAX) + 1, u64::MAX] {
        for timeout in [None, Some(Duration::from_millis(1500))] {
            let mut out = Vec::new();
            write_request_header(&mut out, "KVS.Get", RequestSeq(seq), timeout);
            let (header, used) = read_request_header(&out).expect("a header").expect("all of it");
            assert_eq!((header.method.as_ref(), header.seq.0, header.timeout), (&b"KVS.Get"[..], seq, timeout));
            assert_eq!(used, out.len());
        }
    }
}

#[test]
fn the_first_caller_is_told_and_read() {
    for address in ["10.0.0.7:41000", "[fd00::1]:5"] {
        let caller = address.parse().ok();
        let mut out = Vec::new();
        let additions = Written { caller, ..Written::default() };
        write_header_with_additions(&mut out, "KVS.Get", RequestSeq(1), Some(Duration::from_secs(1)), additions);
        let (header, read, used) = read_header_and_additions(&out).expect("a header").expect("all of it");
        assert_eq!((header.timeout, read.unwrap().caller, used), (Some(Duration::from_secs(1)), caller, out.len()));
    }
    let (_, additions, _) =
        read_header_and_additions(b"\x83\xa3Seq\x01\xa6Caller\xa1x\xadServiceMethod\xa1x").unwrap().unwrap();
    assert!(additions.is_none(), "no address");
}

#[test]
fn every_combination_of_additions_is_read_back_however_it_is_cut() {
    let metadata = Metadata::from_iter([("tenant", "a")]);
    for bits in 0..1024 {
        let has = |bit: u8| bits >> bit & 1 == 1;
        let timeout = has(0).then_some(Duration::from_secs(1));
        let written = Written {
            caller: has(1).then(|| ([10, 0, 0, 7], 9).into()),
            token: has(2).then_some(b"t"),
            token_use: match (has(9), has(2)) {
                (false, _) => TokenUse::Once,
                (true, true) => TokenUse::Keep,
                (true, false) => TokenUse::Same,
            },
            traceparent: has(3).then_some([b'0'; TRACEPARENT_BYTES]),
            tracestate: (has(3) && has(8)).then_some("a=1"),
            wants_hops: has(3) && has(4),
            metadata: has(5).then_some(&metadata),
            form: Form { arguments: has(6).then_some(Arity { all: 2, required: 1 }), streams: has(7).into() },
        };
        let mut out = Vec::new();
        write_header_with_additions(&mut out, "KVS.Get", RequestSeq(1), timeout, written);
        check(&out, b"KVS.Get", 1);
        // A body that begins like a key is not a part of the header.
        out.extend_from_slice(b"\xa6Caller\xa71.1.1.1");
        let (header, read, _) = read_header_and_additions(&out).unwrap().unwrap();
        let Written { caller, token, token_use, traceparent, tracestate, wants_hops, metadata, form } = written;
        let expected = Additions {
            method: None,
            caller,
            token: token.map(GoStr::from),
            token_use,
            kept_token: None,
            traceparent,
            tracestate: tracestate.map(Box::from),
            wants_hops,
            metadata: metadata.cloned().unwrap_or_default(),
            form,
        };
        assert_eq!((header.timeout, read), (timeout, expected.boxed_if_any()), "{bits:08b}");
    }
}

#[test]
fn a_traceparent_of_another_type_or_length_is_ignored() {
    for value in [&b"\x07"[..], b"\xc0", b"\xa1x", b"\x91\xc3", b"\x81\xa1a\x01"] {
        let header = [b"\x84\xa3Seq\x01\xadServiceMethod\xa1x", TRACEPARENT_KEY, value, HOPS_KEY, value].concat();
        let (_, additions, used) = read_header_and_additions(&header).unwrap().unwrap();
        assert_eq!((additions, used), (None, header.len()), "{value:02x?}");
    }
}

#[test]
fn an_error_has_the_bytes_that_consul_writes() {
    let mut out = Vec::new();
    write_error(&mut out, b"No path to datacenter", RequestSeq(2), b"Catalog.ListNodes");
    assert_eq!(out, b"\x83\xa5Error\xb5No path to datacenter\xa3Seq\x02\xadServiceMethod\xb1Catalog.ListNodes\x80");
}
