use super::*;

const CALL: &[u8] = b"\x82\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80";
const REPLY: &[u8] = b"\x83\xa5Error\xa0\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80";

/// Splits bytes that are pushed in pieces of this size, and returns those of each direction.
fn apart(bytes: &[u8], piece: usize) -> [Vec<u8>; 2] {
    let (mut splitter, mut sides) = (DirectionSplitter::default(), [Vec::new(), Vec::new()]);
    let mut each = |direction: Direction, bytes: &[u8]| sides[direction.index()].extend_from_slice(bytes);
    for piece in bytes.chunks(piece) {
        splitter.push(piece, &mut each);
    }
    splitter.finish(&mut each);
    sides
}

fn frame(flags: u8, stream: u8, data: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, flags, 0, 0, 0, stream, 0, 0, 0, data.len() as u8], data].concat()
}

fn window(flags: u8, stream: u8) -> Vec<u8> {
    vec![0, 1, 0, flags, 0, 0, 0, stream, 0, 0, 0, 0]
}

#[test]
fn both_sides_are_told_apart_wherever_a_read_ends() {
    let (client, server) = (true, false);
    let messages = [(client, vec![0]), (client, CALL.to_vec()), (server, REPLY.to_vec()), (client, CALL.to_vec())];
    let frames = [
        (client, vec![4]),
        (client, window(1, 1)),
        (client, frame(0, 1, &CALL[..9])),
        (server, window(2, 1)),
        (client, frame(0, 1, &CALL[9..])),
        (client, window(1, 3)),
        (server, frame(0, 1, REPLY)),
        (client, frame(0, 3, CALL)),
        (server, frame(2, 3, REPLY)),
        (client, frame(0, 1, CALL)),
    ];
    for session in [&messages[..], &frames[..], &frames[1..], &messages[1..], &messages[2..]] {
        let all: Vec<u8> = session.iter().flat_map(|(_, bytes)| bytes.clone()).collect::<Vec<u8>>();
        let of = |side: bool| {
            session.iter().filter(|(by, _)| *by == side).flat_map(|(_, bytes)| bytes.clone()).collect::<Vec<u8>>()
        };
        for piece in [1, 5, 13, 14, all.len()] {
            assert_eq!(apart(&all, piece), [of(client), of(server)], "pieces of {piece}");
        }
    }
}

#[test]
fn what_makes_no_sense_is_all_there() {
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"\x04\xff\xff\xff\xff", b"\x82", &[0xc1; 40], &[0; 40]] {
        for piece in [1, 7, 64] {
            assert_eq!(apart(bytes, piece).concat().len(), bytes.len());
        }
    }
    let garbage = [CALL, &[0xc1; 20], REPLY].concat();
    assert_eq!(apart(&garbage, 3).concat().len(), garbage.len());
}
