//! Exports of other programs: every file in `exports` is the same conversation, one `Status.Ping` and its reply, in another format.
//! It was recorded with tcpdump 4.99 and exported with tshark 4.0; Wireshark's own forms follow the layout of its 3.x and 4.x
//! series.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

use std::{fs, path::PathBuf, time::Duration};

use proconsul_decode::{
    Direction, Event, EventKind,
    input::{self, Item, Options},
};

/// Events of a recording, and the result of reading it.
fn told(bytes: &[u8], options: &Options) -> (Vec<Event>, Result<(), String>) {
    let mut events = Vec::new();
    let read = input::read(bytes, options, &mut |item| {
        if let Item::Event(event) = item {
            events.push(event);
        }
    });
    (events, read.map_err(|error| error.to_string()))
}

/// Calls and replies in order, `-> Status.Ping` and `<- Status.Ping`.
fn calls(events: &[Event]) -> Vec<String> {
    let name = |event: &Event| match &event.what {
        EventKind::Call(message) => Some(format!("-> {}", message.method)),
        EventKind::Reply { message, .. } => Some(format!("<- {}", message.method)),
        _ => None,
    };
    events.iter().filter_map(name).collect()
}

fn exports() -> Vec<(String, Vec<u8>)> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/exports");
    let files = fs::read_dir(folder).expect("exports").map(|file| file.expect("a file").path());
    let mut files: Vec<_> = files
        .map(|path| {
            (path.file_name().expect("a name").to_string_lossy().into_owned(), fs::read(&path).expect("a file"))
        })
        .collect();
    files.sort();
    assert!(files.len() >= 19, "{}", files.len());
    files
}

fn check(name: &str, bytes: &[u8]) {
    let (events, read) = told(bytes, &Options::default());
    assert_eq!(read, Ok(()), "{name}");
    assert_eq!(calls(&events), ["-> Status.Ping", "<- Status.Ping"], "{name}: {events:#?}");
    assert!(
        !events.iter().any(|event| matches!(event.what, EventKind::Trouble { .. } | EventKind::Tail { .. })),
        "{name}: {events:#?}"
    );
}

#[test]
fn every_export_has_the_call_and_its_reply() {
    for (name, bytes) in exports() {
        check(&name, &bytes);
    }
}

#[test]
fn an_invalid_byte_in_a_dumps_column_of_text_spoils_nothing() {
    let mut changed = 0;
    for (name, mut bytes) in exports() {
        // Dumps show a byte that is no ASCII as a dot. Some programs print it as it is.
        if let Some(at) = bytes.windows(8).position(|it| it == b".Service").filter(|_| !bytes.contains(&0)) {
            bytes[at] = 0xad;
            check(&name, &bytes);
            changed += 1;
        }
    }
    assert!(changed > 0);
}

#[test]
fn a_dump_may_end_its_lines_in_cr_and_its_other_control_characters_are_named() {
    let dump = include_str!("exports/tshark-x.txt");
    check("cr", dump.replace('\n', "\r").as_bytes());
    let unmarked = dump.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (bytes, cause) in [(unmarked, "byte-order mark"), (format!("\x1b[32m{dump}").into_bytes(), "colour codes")] {
        let (_, read) = told(&bytes, &Options::default());
        assert!(format!("{read:?}").contains(cause), "{read:?}");
    }
}

#[test]
fn an_export_may_be_indented_packed_and_in_whatever_encoding_a_shell_writes() {
    for (name, bytes) in exports() {
        let Ok(text) = String::from_utf8(bytes) else { continue };
        let units: Vec<u16> = text.replace('\n', "\r\n").encode_utf16().collect();
        let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        check(&name, &[b"\xff\xfe", little.as_slice()].concat());
        check(&name, &[b"\xfe\xff", big.as_slice()].concat());
        check(&name, &[b"\xef\xbb\xbf", text.as_bytes()].concat());
        let mut packed = flate2::read::GzEncoder::new(text.as_bytes(), flate2::Compression::fast());
        let mut bytes = Vec::new();
        std::io::Read::read_to_end(&mut packed, &mut bytes).expect("it packs");
        check(&name, &bytes);
        if !name.contains("yaml") {
            let indented: String = text.lines().map(|line| format!("    {line}\n")).collect();
            check(&name, indented.as_bytes());
        } else {
            // A copy from a terminal begins with the command, and without -q tshark first lists the packets.
            for above in
                ["$ tshark -r a.pcap -z follow,tcp,yaml,0", "    1   0.000000 127.0.0.1 \u{2192} 127.0.0.7 TCP 74"]
            {
                check(&name, format!("{above}\n{text}").as_bytes());
            }
        }
    }
}

#[test]
fn times_are_those_of_the_packets() {
    for name in [
        "tcpdump-x.txt",
        "tcpdump-tttt-XX.txt",
        "tshark-P-x-delimit.txt",
        "wireshark-plain-text.txt",
        "tshark-follow-yaml.txt",
        "text2pcap-O-I.txt",
    ] {
        let (_, bytes) = exports().into_iter().find(|(known, _)| known == name).expect(name);
        let (events, _) = told(&bytes, &Options::default());
        let took = events.iter().find_map(|event| match event.what {
            EventKind::Reply { took, .. } => took,
            _ => None,
        });
        let took = took.expect("a reply");
        assert!(took > Duration::from_micros(500) && took < Duration::from_millis(3), "{name}: {took:?}");
    }
}

#[test]
fn a_copy_of_one_side_only_is_told_the_right_way() {
    let (_, dump) = exports().into_iter().find(|(name, _)| name == "wireshark-hex-dump.txt").expect("it is there");
    let dump = String::from_utf8(dump).expect("text");
    let (server, client): (Vec<&str>, Vec<&str>) = dump.lines().partition(|line| line.starts_with(' '));
    for (side, call) in [(&client, "-> Status.Ping"), (&server, "<- Status.Ping")] {
        let (events, read) = told(side.join("\n").as_bytes(), &Options::default());
        assert_eq!((calls(&events), read), (vec![call.to_owned()], Ok(())));
    }
    // The server has spoken first in what was copied.
    let (events, _) = told([server, client].concat().join("\n").as_bytes(), &Options::default());
    assert_eq!(calls(&events).len(), 2);
    assert!(events.iter().all(|event| match event.what {
        EventKind::Call(_) => event.direction == Some(Direction::ToServer),
        EventKind::Reply { .. } => event.direction == Some(Direction::ToClient),
        _ => true,
    }));
}

#[test]
fn the_port_of_the_client_makes_no_call_of_a_reply() {
    for (name, bytes) in exports() {
        let (events, read) = told(&bytes, &Options { ports: vec![52_924], direction: None });
        assert_eq!(
            (calls(&events).as_slice(), read),
            (&["-> Status.Ping".to_owned(), "<- Status.Ping".to_owned()][..], Ok(())),
            "{name}"
        );
    }
}

#[test]
fn a_recording_in_which_nothing_is_found_says_why() {
    let of = |name: &str| exports().into_iter().find(|(known, _)| known == name).map(|(_, bytes)| bytes).expect(name);
    let other = Options { ports: vec![9300], direction: None };
    for name in ["tcpdump-w.pcap", "tcpdump-x.txt", "tshark-x.txt", "tshark-json-x.json", "od-of-a-capture.txt"] {
        let (_, read) = told(&of(name), &other);
        let why = read.expect_err(name);
        assert!(why.contains("9300") && why.contains("8300 (") && why.contains("--port 8300"), "{name}: {why}");
    }
    for (bytes, why) in [
        (&b""[..], "empty"),
        (b"\n \n", "no hex"),
        (b"hello", "line 1"),
        (b"12:00:00 IP a.1 > b.8300: Flags [P.], length 1\n", "without their bytes"),
        (
            b"\nFollow: tcp,ascii\nFilter: tcp.stream eq 0\nNode 0: 127.0.0.1:1\nNode 1: 127.0.0.1:8300\n4\n..Se\n",
            "as letters",
        ),
        (b"[{\"_index\": \"a\", \"_source\": {\"layers\": {}}}]", "-x"),
        (b"<?xml version=\"1.0\"?>\n<pdml></pdml>", "PDML"),
        (b"\x28\xb5\x2f\xfd\0", "zstd"),
        (b"\nFollow: tcp,ascii\nNode 0: 127.0.0.1:1\nNode 1: 127.0.0.1:8300\n18\nGET / HTTP/1.1\r\n\r\n\n", "HTTP"),
        (b"474554202f20485454502f312e310d0a0d0a", "HTTP"),
        (b"{\"conn\": \"x\"}", "cassette"),
    ] {
        let (_, read) = told(bytes, &Options::default());
        let said = read.expect_err(why);
        assert!(said.contains(why), "{}: {said}", String::from_utf8_lossy(bytes));
    }
}
