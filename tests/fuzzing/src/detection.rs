//! Route detection from the first bytes of a connection.
use proconsul_mux::{
    ForeignProtocol, Posture, ROUTES, Row, Then, Verdict, by_alpn, by_first_byte, by_first_bytes,
    internal::{HTTP2_PREFACE, Unserved},
};

use super::pieces::pieces;

/// Input: facts about the connection (four bits), then its bytes.
pub fn detection(data: &[u8]) {
    let Some((facts, bytes)) = data.split_first() else { return };
    let fact = |bit: u8| facts & (1 << bit) != 0;
    let on = Posture { inside_tls: fact(0), native_tls: fact(1), require_tls: fact(2), http2_preface: fact(3) };
    if let Some(first) = bytes.first() {
        let verdict = by_first_byte(*first, on);
        assert_eq!(verdict, by_first_byte(*first, on), "the same facts give the same verdict");
        if on.require_tls && !on.inside_tls {
            assert!(!matches!(verdict, Verdict::Serve(_) | Verdict::Http2), "served in plain: {verdict:?}");
        }
        if on.inside_tls {
            assert!(!matches!(verdict, Verdict::StartTls(_) | Verdict::NativeTls), "TLS in TLS: {verdict:?}");
        }
        if let Some(row) = ROUTES.iter().find(|row| row.byte == Some(*first)) {
            let _kept = feed_unserved(row, *facts, &bytes[1..]);
        }
    }
    detect_bytewise(bytes, on);
    let name = String::from_utf8_lossy(bytes);
    let known = ROUTES.iter().any(|row| row.alpn == Some(&name));
    assert!(known || matches!(by_alpn(&name), Verdict::Refuse(_)), "a name that nobody offered was accepted: {name:?}");
}

/// Checks bytes that arrive one by one. A verdict comes within the length of the HTTP/2 preface, and the posture allows it.
fn detect_bytewise(bytes: &[u8], on: Posture) {
    let decided = (1..=bytes.len()).find_map(|end| by_first_bytes(&bytes[..end], on).map(|verdict| (end, verdict)));
    let Some((end, verdict)) = decided else {
        assert!(bytes.len() < HTTP2_PREFACE.len(), "still nothing after {} bytes", bytes.len());
        return;
    };
    if on.require_tls && !on.inside_tls {
        assert!(!matches!(verdict, Verdict::Serve(_) | Verdict::Http2), "served in plain: {verdict:?}");
    }
    assert!(verdict != Verdict::Http2 || bytes.starts_with(HTTP2_PREFACE), "no preface");
    assert!(
        !ForeignProtocol::may_become(&bytes[..end]) || ForeignProtocol::classify(&bytes[..end]).is_none(),
        "a name that may become one"
    );
}

/// Feeds a connection on a route that is not served. Returns false if it is closed; that does not depend on the split.
fn feed_unserved(row: &Row, seed: u8, bytes: &[u8]) -> bool {
    let mut unserved = Unserved::new(row.then);
    let kept = pieces(seed, bytes).all(|piece| unserved.receive(piece));
    let mut whole = Unserved::new(row.then);
    if !bytes.is_empty() && row.then != Then::Retired {
        assert_eq!(kept, whole.receive(bytes), "{}: the pieces matter", row.label);
    }
    kept
}
