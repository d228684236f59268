use proptest::{collection::vec, prelude::*};

use super::*;

type Fields = Vec<(Vec<u8>, Vec<u8>)>;

fn decode(decoder: &mut Decoder, block: &[u8]) -> Result<Fields, Violation> {
    let mut fields = Vec::new();
    decoder.decode(block, &mut |name, value| {
        fields.push((name.to_vec(), value.to_vec()));
        Ok(())
    })?;
    Ok(fields)
}

fn hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("hex")).collect()
}

fn fields(fields: &[(&str, &str)]) -> Fields {
    fields.iter().map(|(name, value)| (name.as_bytes().to_vec(), value.as_bytes().to_vec())).collect()
}

/// Source: RFC 7541, C.4.
#[test]
fn the_requests_of_the_rfc_are_decoded() {
    let mut decoder = Decoder::default();
    let (get, authority) = ((":method", "GET"), (":authority", "www.example.com"));
    let first = [get, (":scheme", "http"), (":path", "/"), authority];
    let second = [&first[..], &[("cache-control", "no-cache")]].concat();
    let third = [get, (":scheme", "https"), (":path", "/index.html"), authority, ("custom-key", "custom-value")];
    for (block, expected) in [
        ("828684418cf1e3c2e5f23a6ba0ab90f4ff", &first[..]),
        ("828684be5886a8eb10649cbf", &second),
        ("828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf", &third),
    ] {
        assert_eq!(decode(&mut decoder, &hex(block)), Ok(fields(expected)));
    }
}

#[test]
fn the_static_table_and_every_huffman_code_equal_those_of_another_implementation() {
    for index in 1..=61 {
        let expected = loona_hpack::Decoder::new().decode(&[0x80 | index]).expect("an entry");
        assert_eq!(decode(&mut Decoder::default(), &[0x80 | index]), Ok(expected));
    }
    let all: Vec<u8> = (0..=255).collect();
    assert_eq!(loona_hpack::huffman::HuffmanDecoder::new().decode(&huffman::encode(&all)), Ok(all));
}

#[test]
fn invalid_blocks_are_connection_errors() {
    for (block, why) in [
        ("80", "index zero"),
        ("be", "an index beyond the table"),
        ("7e0161", "a name beyond the table"),
        ("ff", "an integer that is cut off"),
        ("ff8080808000", "an integer of six bytes"),
        ("0005616161", "a string that is cut off"),
        ("000161", "no value"),
        ("3fe21f", "a table of 4,097 bytes"),
        ("8220", "a change of size after a field"),
        ("048118", "padding with zeros"),
        ("04821fff", "padding of more than seven bits"),
        ("0484ffffffff", "the end-of-string symbol"),
    ] {
        assert_eq!(decode(&mut Decoder::default(), &hex(block)), Err(INVALID), "{why}");
    }
}

#[test]
fn a_smaller_size_and_an_oversized_field_empty_the_table() {
    let mut oversized = vec![0x44];
    put_string(&mut oversized, &[b'a'; TABLE_BYTES]);
    for emptying in [hex("203fe11f"), oversized] {
        let mut decoder = Decoder::default();
        assert_eq!(decode(&mut decoder, &hex("4001610162be")), Ok(fields(&[("a", "b"), ("a", "b")])));
        assert!(decode(&mut decoder, &emptying).is_ok());
        assert_eq!(decode(&mut decoder, &hex("be")), Err(INVALID));
    }
}

#[test]
fn another_implementation_decodes_responses_without_the_fields_of_http_1() {
    let long = "x".repeat(20_000);
    let sent = [("content-type", "application/grpc"), ("grpc-status", "0"), ("a", &long[..127]), ("b", &long)];
    let mut headers = HeaderMap::new();
    for (name, value) in sent.into_iter().chain([("connection", "close"), ("te", "trailers")]) {
        headers.append(name, HeaderValue::from_str(value).expect("a value"));
    }
    for status in [StatusCode::OK, StatusCode::UNSUPPORTED_MEDIA_TYPE] {
        let mut block = vec![EMPTY_TABLE];
        put_status(&mut block, status);
        put_fields(&mut block, &headers);
        let expected = fields(&[&[(":status", status.as_str())], &sent[..]].concat());
        assert_eq!(loona_hpack::Decoder::new().decode(&block).expect("a valid block"), expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_text_survives_the_huffman_code(text in vec(any::<u8>(), 0..200)) {
        let mut decoded = Vec::new();
        prop_assert_eq!(huffman::decode(&huffman::encode(&text), &mut decoded), Some(()));
        prop_assert_eq!(decoded, text);
    }

    /// The fields add up to more than 65,536 bytes, where the table's positions wrap around.
    #[test]
    fn the_table_stays_in_step_with_another_encoder(picks in vec((0u8..24, 0u8..2), 600..700)) {
        let (mut encoder, mut decoder) = (loona_hpack::Encoder::new(), Decoder::default());
        for block in picks.chunks(5) {
            let field = |&(name, value): &(u8, u8)| (vec![b'a' + name], vec![value; usize::from(name) * 40]);
            let sent: Fields = block.iter().map(field).collect();
            let block = encoder.encode(sent.iter().map(|(name, value)| (&name[..], &value[..])));
            prop_assert_eq!(decode(&mut decoder, &block), Ok(sent));
        }
    }
}
