//! Requests of `AutoConfig`, which are protobuf messages inside msgpack.

use bytes::Bytes;
use proconsul_structs::auto_config::AutoConfigRequest;

const BAD_WIRE_FORMAT: &str = "proto:\u{a0}cannot parse invalid wire-format data";
const BAD_UTF8: &str = "string field contains invalid UTF-8";
/// The deepest nesting of groups that is read.
const GROUPS_MAX: usize = 10_000;

/// Returns the datacenter that a message names.
fn parse(message: &[u8]) -> Result<String, String> {
    let request = AutoConfigRequest::try_from(Bytes::copy_from_slice(message)).map_err(|error| error.to_string())?;
    Ok(request.datacenter().to_owned())
}

/// As a Consul server 1.21.4 took these bodies or complained of them.
#[test]
fn requests_are_read_as_go_reads_them() {
    let length =
        |byte: u8| format!("codec.decoder: readContainerLen: Unrecognized descriptor byte: hex: {byte:x}, dec: {byte}");
    for (body, expected) in [
        (&b"\xa0"[..], Ok("")),
        (b"\xc0", Ok("")),
        (b"\xa5\x0a\x03dc1", Ok("dc1")),
        (b"\xaa\x0a\x03dc1\x0a\x03dc2", Ok("dc2")),
        (b"\xc4\x05\x0a\x03dc2", Ok("dc2")),
        (b"\xa9\x0a\x02\xc3\xa9\x12\x03abc", Ok("\u{e9}")),
        (b"\xa2\x08\x01", Ok("")),
        (b"\xa2\x4b\x4c", Ok("")),
        (b"\xa3\x0a\x05d", Err(BAD_WIRE_FORMAT.to_owned())),
        (b"\xa4\x0a\x02\xff\xfe", Err(BAD_UTF8.to_owned())),
        (b"\xa1\x00", Err(BAD_WIRE_FORMAT.to_owned())),
        (b"\xa1\x4b", Err(BAD_WIRE_FORMAT.to_owned())),
        (b"\x80", Err(length(0x80))),
        (b"\x90", Err(length(0x90))),
        (b"\x05", Err(length(0x05))),
    ] {
        let read = proconsul_msgpack::from_slice::<AutoConfigRequest>(body);
        let read = read.map(|request| request.datacenter().to_owned()).map_err(|error| error.wire_text().into_owned());
        assert_eq!(read, expected.map(str::to_owned), "{body:02x?}");
    }
}

#[test]
fn no_message_is_read_past_its_end() {
    let whole = b"\x0a\x03dc1\x11eightbyt\x1dfour\x23\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x24";
    assert_eq!(parse(whole), Ok("dc1".to_owned()));
    for end in 1..whole.len() {
        let between_fields = [5, 14, 19].contains(&end);
        assert_eq!(parse(&whole[..end]).is_ok(), between_fields, "{end}");
    }
    assert_eq!(parse(&[&[0x08][..], &[0xff; 9], &[0x02]].concat()), Err(BAD_WIRE_FORMAT.to_owned()));
    assert_eq!(parse(&vec![0x0b; GROUPS_MAX + 1]), Err(BAD_WIRE_FORMAT.to_owned()));
}
