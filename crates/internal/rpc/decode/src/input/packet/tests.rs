use super::*;

/// An IPv4 packet with a TCP segment, its checksum right.
fn ipv4(payload: &[u8]) -> Vec<u8> {
    let builder =
        etherparse::PacketBuilder::ipv4([10, 0, 0, 9], [10, 0, 0, 1], 64).tcp(40_000, 8300, 7, 100).psh().ack(1);
    written(builder, payload)
}

fn ipv6(payload: &[u8]) -> Vec<u8> {
    written(etherparse::PacketBuilder::ipv6([1; 16], [2; 16], 64).tcp(40_000, 8300, 7, 100), payload)
}

fn written(builder: etherparse::PacketBuilderStep<etherparse::TcpHeader>, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(builder.size(payload.len()));
    builder.write(&mut bytes, payload).expect("it fits");
    bytes
}

fn payload<'p>(packet: &Packet<'p>) -> Option<(&'p [u8], usize)> {
    match packet {
        Packet::Tcp(segment) => Some((segment.payload, segment.cut)),
        _ => None,
    }
}

#[test]
fn a_packet_is_found_behind_whatever_link_layer() {
    for ip in [ipv4(b"hello"), ipv6(b"hello")] {
        // None; loopback; Ethernet, with one and two VLAN tags; both kinds of Linux's "any"; PPP; radiotap and 802.11.
        for before in [0, 4, 14, 18, 22, 16, 20, 2, 61, 140] {
            for (fill, behind) in [(0, 0), (0, 18), (0xff, 0)] {
                let packet = [vec![fill; before], ip.clone(), vec![0; behind]].concat();
                assert_eq!(payload(&find(&packet)), Some((&b"hello"[..], 0)), "{before} {fill} {behind}");
            }
        }
    }
}

#[test]
fn a_packet_in_a_tunnel_is_found() {
    let inner = [vec![2; 14], ipv4(b"hello")].concat();
    // VXLAN: flags, a network's number, and an Ethernet frame.
    let vxlan = [&[8, 0, 0, 0, 0, 0, 7, 0][..], &inner].concat();
    let builder =
        etherparse::PacketBuilder::ethernet2([1; 6], [2; 6]).ipv4([10, 1, 0, 1], [10, 1, 0, 2], 64).udp(5555, 4789);
    let mut packet = Vec::new();
    builder.write(&mut packet, &vxlan).expect("it fits");
    assert_eq!(payload(&of(ETHERNET, &packet)), Some((&b"hello"[..], 0)));
}

#[test]
fn what_was_cut_off_is_counted() {
    for ip in [ipv4(b"hello, world"), ipv6(b"hello, world")] {
        let cut = &ip[..ip.len() - 7];
        assert_eq!(payload(&of(101, cut)), Some((&b"hello"[..], 7)));
        assert!(matches!(of(101, &ip[..ip.len() - 20]), Packet::Cut));
    }
}

#[test]
fn bytes_that_are_no_packet_are_none() {
    for bytes in [&b""[..], b"\x04", &[0; 200], &[0x45; 200], b"\x82\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80"] {
        assert!(matches!(find(bytes), Packet::Other), "{bytes:?}");
    }
}
