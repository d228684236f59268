use super::{section::Origin, *};
use crate::Direction;

/// Bytes of a text that must have one piece.
fn only(text: &str) -> Vec<u8> {
    let sections = parse(text).unwrap_or_else(|why| panic!("{text}: {why}"));
    assert!(sections.len() == 1 && sections[0].pieces.len() == 1, "{text}: {sections:?}");
    sections[0].pieces[0].bytes.clone()
}

#[test]
fn every_usual_way_to_print_bytes_is_read() {
    let wanted = b"\x82\xa3Seq\x01\xad|#: \n\xff\x00\x10";
    for text in [
        "82a353657101ad7c233a200aff0010",
        "82 a3 53 65 71 01 ad 7c 23 3a 20 0a ff 00 10",
        "82:a3:53:65:71:01:ad:7c:23:3a:20:0a:ff:00:10",
        "0x82, 0xa3, 0x53, 0x65, 0x71, 0x01, 0xad,\n 0x7c, 0x23, 0x3a, 0x20, 0x0a, 0xff, 0x00, 0x10,",
        r#""\x82\xa3\x53\x65\x71\x01\xad\x7c\x23\x3a\x20\x0a\xff\x00\x10""#,
        "82a35365 # a key\n7101 ad7c233a200aff0010",
        // xxd
        "00000000: 82a3 5365 7101 ad7c 233a 200a ff00 10    ..Seq..|#: ....\n",
        // hexdump -C
        "00000000  82 a3 53 65 71 01 ad 7c  23 3a 20 0a ff 00 10     |..Seq..|#: ....|\n0000000f\n",
        // hexdump, and od -x: words of a little endian machine, the last one filled up
        "0000000 a382 6553 0171 7cad 3a23 0a20 00ff 0010\n000000f\n",
        "0000000 a382 6553 0171 7cad 3a23 0a20 00ff 0010\n0000017\n",
        // od -tx1, with offsets in octal, and od -Ax -tx1z
        "0000000 82 a3 53 65 71 01 ad 7c\n0000010 23 3a 20 0a ff 00 10\n0000017\n",
        "000000 82 a3 53 65 71 01 ad 7c 23 3a 20 0a ff 00 10     >..Seq..|#: ....<\n00000f\n",
        // xxd -i, Go, C#
        "unsigned char a[] = {\n  0x82, 0xa3, 0x53, 0x65, 0x71, 0x01, 0xad, 0x7c,\n  0x23, 0x3a, 0x20, 0x0a, 0xff, 0x00, 0x10\n};\n\
         unsigned int a_len = 15;\n",
        "[]byte{0x82, 0xa3, 0x53, 0x65, 0x71, 0x1, 0xad, 0x7c, 0x23, 0x3a, 0x20, 0xa, 0xff, 0x0, 0x10}",
        "var a = new byte[] { 130, 163, 83, 101, 113, 1, 173, 124, 35, 58, 32, 10, 255, 0, 16 };",
    ] {
        // A `#` in xxd's character column only cuts that column.
        assert_eq!(only(text), wanted, "{text}");
    }
}

#[test]
fn letters_that_look_like_digits_are_no_bytes() {
    let bytes = b"beef cafe 0123456789abcdef";
    for text in [
        // Each as its program prints it; the last row is short, and its letters are digits, too.
        "00000000: 6265 6566 2063 6166 6520 3031 3233 3435  beef cafe 012345\n00000010: 3637 3839 6162 6364 6566                 6789abcdef\n",
        "0000  62 65 65 66 20 63 61 66 65 20 30 31 32 33 34 35   beef cafe 012345\n0010  36 37 38 39 61 62 63 64 65 66                     6789abcdef\n",
        "00000000  62 65 65 66 20 63 61 66  65 20 30 31 32 33 34 35  beef caf e 012345\n00000010  36 37 38 39 61 62 63 64  65 66                    6789abcd ef\n",
        "000000 62 65 65 66 20 63 61 66 beef.caf\n000008 65 20 30 31 32 33 34 35 e.012345\n000010 36 37 38 39 61 62 63 64 6789abcd\n000018 65 66\n",
        "\t0x0000:  6265 6566 2063 6166 6520 3031 3233 3435  beef.cafe.012345\n\t0x0010:  3637 3839 6162 6364 6566                 6789abcdef\n",
    ] {
        assert_eq!(only(text), bytes, "{text}");
    }
}

#[test]
fn rows_that_were_left_out_are_there() {
    let bytes = [vec![7; 16], vec![0; 64], vec![7, 7]].concat();
    let (seven, zero) = (["07"; 16].join(" "), ["00"; 16].join(" "));
    for (width, offsets) in [(8, ["0", "10", "50", "52"]), (7, ["0", "20", "120", "122"])] {
        let [first, second, third, end] = offsets.map(|offset| format!("{offset:0>width$}"));
        let text = format!("{first} {seven}\n{second} {zero}\n*\n{third} 07 07\n{end}\n");
        assert_eq!(only(&text), bytes, "{text}");
    }
    let bomb = format!("00000000 {zero}\n*\nffffffff 00\n");
    assert!(parse(&bomb).is_err_and(|why| why.contains("left out")));
}

#[test]
fn what_is_no_hex_is_named_with_its_line() {
    for (text, line) in [("82\nzz", "line 2"), ("8", "line 1"), ("82 a", "line 1"), ("+1", "line 1"), ("é", "line 1")]
    {
        let why = parse(text).expect_err(text);
        assert!(why.starts_with(line) && why.contains("is no hex"), "{text}: {why}");
    }
}

#[test]
fn lines_may_say_which_way_their_bytes_went() {
    let (to, back) = (Origin::Stated(Direction::ToServer), Origin::Stated(Direction::ToClient));
    for text in ["> 01\n> 02\n03\n< 04\n> 05", "> 000000: 01 02\n000002: 03\n< 0000: 04\n> 0000: 05"] {
        let sections = parse(text).expect("hex");
        let pieces: Vec<_> = sections[0].pieces.iter().map(|piece| (piece.by, piece.bytes.as_slice())).collect();
        assert_eq!(pieces, [(to, &[1, 2, 3][..]), (back, &[4]), (to, &[5])], "{text}");
    }
}

#[test]
fn what_tcpdump_prints_is_packets_with_their_times() {
    let rows = "\t0x0000:  4500 0029 0000 4000 4006 3ccd 7f00 0001  E..)..@.@.<.....\n\t0x0010:  7f00 0001                                ....\n";
    let (first, second) = (Duration::ZERO, Duration::from_millis(500));
    for (one, other) in [
        ("12:00:00.500000 IP a > b", "12:00:01 IP b > a"),
        ("23:59:59.75 IP a > b", "00:00:00.25 IP b > a"),
        ("2024-01-01 12:00:00.5 IP a > b", "2024-01-01 12:00:01.0 IP b > a"),
        ("  1  1700000000.100000 IP a > b", "  2  1700000000.600000 IP b > a"),
        ("    1   0.000000    127.0.0.1 → 127.0.0.1 TCP 74", "    2   0.500000    127.0.0.1 → 127.0.0.1 TCP 74"),
        (
            "    Epoch Time: 1700000000.100000000 seconds\n    000. .... = Flags",
            "    Epoch Time: 1700000000.600000000 seconds",
        ),
        ("2024-01-01T12:00:00.5Z", "2024-01-01T12:00:01Z"),
    ] {
        let sections = parse(&format!("{one}\n{rows}{other}\n{rows}")).expect("packets");
        let pieces = &sections[0].pieces;
        assert_eq!(pieces.iter().map(|piece| piece.bytes.len()).collect::<Vec<_>>(), [20, 20], "{one}");
        assert_eq!(clock::since_first(pieces.iter().map(|piece| piece.at)), [first, second], "{one}");
    }
    // tcpdump -ttt: each since the one before.
    let steps = [0, 300, 200].map(|ms| Some(Duration::from_millis(ms)));
    assert_eq!(clock::since_first(steps.into_iter()), [0, 300, 500].map(Duration::from_millis));
}

#[test]
fn text2pcap_takes_what_is_said_on_the_line_of_the_first_row_too() {
    let sections = parse("O 10:15:14.5 000000 04\nI 10:15:15 000000 00 01\n000002 02\n").expect("a dump");
    let pieces: Vec<_> = sections[0].pieces.iter().map(|piece| (piece.by, piece.bytes.as_slice())).collect();
    assert_eq!(pieces, [(Origin::Party(1), &[4][..]), (Origin::Party(0), &[0, 1, 2])]);
}

#[test]
fn several_streams_that_were_followed_are_several_conversations() {
    let one = "\n====\nFollow: tcp,raw\nFilter: tcp.stream eq 0\nNode 0: 10.0.0.9:40000\nNode 1: 10.0.0.1:8300\n04\n\t0001\n====\n";
    let sections = parse(&one.repeat(2)).expect("streams");
    assert_eq!(sections.len(), 2);
    let parties = sections[0].parties(&Options::default());
    assert_eq!(parties.between().map(|(client, server)| (client.port(), server.port())), Some((40_000, 8300)));
}
