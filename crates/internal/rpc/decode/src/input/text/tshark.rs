//! Packets in tshark's JSON: `-T json -x`, `-T jsonraw` and `-T ek -x`.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Deserializer, Value};

use super::{
    bare,
    section::{Origin, Piece, Section},
};

/// One packet in tshark's JSON output. Its layers are under `_source` or, with `-T ek`, at the top level.
#[derive(Debug, Deserialize)]
struct Packet {
    #[serde(rename = "_source")]
    source: Option<Source>,
    layers: Option<Layers>,
    /// Milliseconds since 1970.
    timestamp: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Source {
    layers: Layers,
}

#[derive(Debug, Deserialize)]
struct Layers {
    /// The packet's bytes in hex, either as a string or as the first element of a list.
    frame_raw: Option<Value>,
    frame: Option<Value>,
}

/// Recognises tshark's JSON by its first keys.
pub(in crate::input) fn is_of_tshark(text: &[u8]) -> bool {
    let first = text.iter().find(|byte| !byte.is_ascii_whitespace());
    matches!(first, Some(b'[' | b'{')) && [&b"\"_index\""[..], b"\"layers\""].iter().any(|key| has(text, key))
}

fn has(text: &[u8], key: &[u8]) -> bool {
    text.iter().take(super::super::SNIFF_BYTES).enumerate().any(|(at, _)| text[at..].starts_with(key))
}

/// Parses all packets in tshark's JSON output.
///
/// # Errors
/// The text is not valid JSON, or its packets lack their bytes.
pub(super) fn read(text: &str) -> Result<Vec<Section>, String> {
    let mut pieces = Vec::new();
    let mut add = |packet: Packet| {
        let Some(layers) = packet.source.map(|source| source.layers).or(packet.layers) else { return Ok(()) };
        let hex = layers.frame_raw.as_ref().and_then(|raw| raw.as_str().or_else(|| raw.get(0)?.as_str()));
        let bytes =
            hex.and_then(bare::pairs).ok_or("its packets are without their bytes: `tshark -T json -x` adds them")?;
        let epoch = layers.frame.as_ref().and_then(|frame| frame.get("frame.time_epoch")?.as_str()?.parse().ok());
        let at = epoch.or_else(|| packet.timestamp?.parse().ok().map(|ms: f64| ms / 1000.0));
        let at = at.and_then(|at: f64| Duration::try_from_secs_f64(at).ok());
        pieces.push(Piece { at, by: Origin::Unknown, bytes });
        Ok::<(), String>(())
    };
    let broken = |error: serde_json::Error| format!("it is not the JSON that it begins as: {error}");
    if text.trim_start().starts_with('[') {
        let packets: Vec<Packet> = serde_json::from_str(text).map_err(broken)?;
        packets.into_iter().try_for_each(&mut add)?;
    } else {
        for packet in Deserializer::from_str(text).into_iter::<Packet>() {
            add(packet.map_err(broken)?)?;
        }
    }
    Ok(vec![Section { pieces, ..Section::default() }])
}
