//! The file format of `go tool pprof`: a gzipped `Profile` of pprof's `profile.proto`.
use std::{collections::BTreeMap, io::Write, time::Duration};

use flate2::{Compression, write::GzEncoder};
use prost::encoding::{bytes, string, uint64};

// Field numbers of `Profile`.
const SAMPLE_TYPE: u32 = 1;
const SAMPLE: u32 = 2;
const LOCATION: u32 = 4;
const FUNCTION: u32 = 5;
const STRING_TABLE: u32 = 6;
const DURATION_NANOS: u32 = 10;

/// Field number of `Location.line`.
const LINE: u32 = 4;

/// Encodes a profile in which each name is a function with one sample.
pub(super) fn encode(kind: &str, unit: &str, values: &BTreeMap<String, u64>, duration: Duration) -> Vec<u8> {
    let mut profile = Vec::new();
    for text in ["", kind, unit].into_iter().chain(values.keys().map(String::as_str)) {
        string::encode(STRING_TABLE, &text.to_owned(), &mut profile);
    }
    bytes::encode(SAMPLE_TYPE, &message(&[1, 2]), &mut profile);
    // A name's position in the string table is also the id of its function and of its location.
    for (id, value) in (3..).zip(values.values()) {
        let mut location = message(&[id]);
        bytes::encode(LINE, &message(&[id]), &mut location);
        bytes::encode(LOCATION, &location, &mut profile);
        bytes::encode(FUNCTION, &message(&[id, id]), &mut profile);
        bytes::encode(SAMPLE, &message(&[id, *value]), &mut profile);
    }
    uint64::encode(DURATION_NANOS, &(duration.as_nanos() as u64), &mut profile);
    let mut file = GzEncoder::new(Vec::new(), Compression::fast());
    // Writing to a Vec does not fail.
    file.write_all(&profile).and_then(|()| file.finish()).unwrap_or_default()
}

/// Encodes a message whose fields from number 1 on are these integers.
fn message(fields: &[u64]) -> Vec<u8> {
    let mut encoded = Vec::new();
    (1..).zip(fields).for_each(|(number, value)| uint64::encode(number, value, &mut encoded));
    encoded
}
