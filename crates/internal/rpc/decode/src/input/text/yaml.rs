//! Conversations in Wireshark's and tshark's YAML: addresses of the peers, and bytes in base64.

use std::{net::SocketAddr, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use yaml_rust2::parser::{Event, Parser};

use super::section::{Origin, Piece, Section};

/// Parses all TCP streams in the YAML that Wireshark or tshark exports.
///
/// It reads YAML's events and builds no document, because several conversations repeat their keys, which a document does not allow.
///
/// # Errors
/// Names the line that is no YAML, or no base64.
pub(super) fn read(text: &str) -> Result<Vec<Section>, String> {
    let followed = || Section { followed: true, ..Section::default() };
    let (mut sections, mut section) = (Vec::new(), followed());
    // The sender, host and time that have been read so far for the next peer or chunk of bytes.
    let (mut party, mut host, mut at) = (0, String::new(), None);
    // The key whose value comes next.
    let mut pending: Option<String> = None;
    // A terminal may show a command or a list of packets above the YAML. Only its line breaks are kept, so that errors name the right line.
    let above = text.split_inclusive('\n').take_while(|line| !line.starts_with("peer")).map(str::len).sum();
    let (above, yaml) = text.split_at(if above < text.len() { above } else { 0 });
    let mut parser = Parser::new(above.chars().filter(|letter| *letter == '\n').chain(yaml.chars()));
    loop {
        let (event, place) = parser
            .next_token()
            .map_err(|error| format!("it is not valid YAML: {error}; remove any text below it, or export it again"))?;
        let (key, value) = match (pending.take(), event) {
            (_, Event::StreamEnd) => break,
            (Some(key), Event::Scalar(value, ..)) => (key, value),
            (None, Event::Scalar(key, ..)) => {
                if key == "peers" && !section.pieces.is_empty() {
                    sections.push(std::mem::replace(&mut section, followed()));
                }
                pending = Some(key);
                continue;
            }
            _ => continue,
        };
        let piece = |party| {
            let bytes = BASE64_STANDARD.decode(value.split_ascii_whitespace().collect::<String>());
            let bytes = bytes.map_err(|_| format!("line {} is no base64", place.line()))?;
            Ok::<_, String>(Piece { at, by: Origin::Party(party), bytes })
        };
        match key.as_str() {
            "peer" => party = usize::from(value == "1"),
            "host" => host = value,
            "port" => section.peers[party] = address(&host, &value),
            "timestamp" => at = value.parse().ok().and_then(|at| Duration::try_from_secs_f64(at).ok()),
            "data" => section.pieces.push(piece(party)?),
            // Older Wireshark versions export YAML with the sender's number in the key of the data, as in `peer1_0`.
            key if key.starts_with("peer0_") => section.pieces.push(piece(0)?),
            key if key.starts_with("peer1_") => section.pieces.push(piece(1)?),
            _ => {}
        }
    }
    sections.push(section);
    Ok(sections)
}

/// Builds an address from its parts; `None` if the host is a name.
fn address(host: &str, port: &str) -> Option<SocketAddr> {
    Some(SocketAddr::new(host.parse().ok()?, port.parse().ok()?))
}
