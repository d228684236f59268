//! Conversations in Wireshark's and tshark's YAML: addresses of the peers, and bytes in base64.

use std::{net::SocketAddr, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};

use super::section::{Origin, Piece, Section};

/// Reads all conversations.
///
/// # Errors
/// Names the line that is no base64.
pub(super) fn read(text: &str) -> Result<Vec<Section>, String> {
    let mut sections = vec![Section { followed: true, ..Section::default() }];
    // Facts about the next piece, or about a peer.
    let (mut party, mut host, mut at) = (0, "", None);
    let mut within = false;
    for (number, line) in text.lines().enumerate() {
        let line = line.trim().trim_start_matches("- ");
        let line = if line.starts_with('#') { "" } else { line };
        let Some(section) = sections.last_mut() else { break };
        let Some((key, value)) = line.split_once(':') else {
            if let Some(piece) = section.pieces.last_mut().filter(|_| within) {
                let bytes = BASE64_STANDARD.decode(line).map_err(|_| format!("line {} is no base64", number + 1))?;
                piece.bytes.extend(bytes);
            }
            continue;
        };
        within = false;
        let value = value.trim();
        match key {
            "peers" if !section.pieces.is_empty() => {
                sections.push(Section { followed: true, ..Section::default() });
            }
            "peer" => party = usize::from(value == "1"),
            "host" => host = value.trim_matches('"'),
            "port" => section.peers[party] = address(host, value),
            "timestamp" => at = value.parse().ok().and_then(|at| Duration::try_from_secs_f64(at).ok()),
            _ => {
                let Some(content) = value.strip_prefix("!!binary") else { continue };
                // An older form has the peer in the name: `peer1_0`.
                let by = match key.strip_prefix("peer").and_then(|name| name.split_once('_')) {
                    Some((peer, _)) => Origin::Party(usize::from(peer == "1")),
                    None => Origin::Party(party),
                };
                let content = content.trim().trim_start_matches(['|', '>', '-', '+']).trim_matches('"');
                let bytes = BASE64_STANDARD.decode(content).map_err(|_| format!("line {} is no base64", number + 1))?;
                section.pieces.push(Piece { at, by, bytes });
                within = true;
            }
        }
    }
    Ok(sections)
}

/// Builds an address from its parts; `None` if the host is a name.
fn address(host: &str, port: &str) -> Option<SocketAddr> {
    Some(SocketAddr::new(host.parse().ok()?, port.parse().ok()?))
}
