//! Hops are spans that are returned with the response, so that a caller can see the path of its call without a trace
//! collector.
//!
//! On the wire they are JSON objects in printable ASCII, each followed by a comma. So a server can append the text from
//! a downstream server without parsing it. An empty text means that the caller is not permitted to see the hops.
use std::{
    fmt::Write,
    sync::{Mutex, MutexGuard, PoisonError},
    time::UNIX_EPOCH,
};

use crate::{Kind, Record, Value};

/// The gRPC metadata key with which a request asks the servers to return their spans (its hops), and under which the
/// response carries them.
pub const HOPS_KEY: &str = "x-proconsul-hops";

/// The maximum size of the encoded spans that are returned with a response, in bytes. Spans that do not fit are
/// omitted.
pub(crate) const HOPS_BYTES_MAX: usize = 12 * 1024;

/// Collects the spans of one call, from this process and from downstream processes, so that they can be returned to the
/// caller with the response. Such spans are called hops.
#[derive(Debug, Default)]
pub struct Hops(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    own: Vec<Record>,
    /// The encoded spans that downstream processes have returned with their responses. `None` if no response has
    /// contained any.
    received: Option<String>,
    is_claimed: bool,
    /// The node name that labels this process's spans. It is `None` until the RPC's caller has been authorized to receive the call's spans
    /// with the response.
    node: Option<String>,
}

impl Hops {
    /// Wraps spans that are already encoded, so that [`encode`](Self::encode) returns `text` again. It is for a
    /// response that is written later.
    pub fn encoded(text: String) -> Self {
        Self(Mutex::new(State { received: Some(text), node: Some(String::new()), ..State::default() }))
    }

    /// Claims the right to decide whether the caller is [permitted](Self::permit) to see the collected spans. Only the
    /// first call returns true.
    ///
    /// This keeps a nested call with a more privileged token from deciding for the original caller.
    pub fn claim(&self) -> bool {
        !std::mem::replace(&mut self.state().is_claimed, true)
    }

    /// Permits the caller to see the collected spans, with `node` as the name of this process.
    pub fn permit(&self, node: &str) {
        self.state().node = Some(node.to_owned());
    }

    /// Adds the encoded spans that another process has returned with its response. They are dropped if they exceed the
    /// size limit or are not printable ASCII.
    pub fn receive(&self, text: &[u8]) {
        let mut state = self.state();
        let received = state.received.get_or_insert_default();
        if received.len() + text.len() <= HOPS_BYTES_MAX && text.iter().all(|byte| matches!(byte, b' '..=b'~')) {
            received.extend(text.iter().copied().map(char::from));
        }
    }

    /// Returns the encoded spans that other processes have returned. It is `None` if no response had [`HOPS_KEY`], as
    /// when the server is Consul.
    pub fn received(&self) -> Option<String> {
        self.state().received.clone()
    }

    /// Encodes the spans that were recorded for one RPC as JSON objects, to be returned to its caller with the response. The text is empty
    /// unless that caller has been authorized to see them.
    pub fn encode(&self) -> String {
        let state = self.state();
        let mut text = String::new();
        let Some(node) = &state.node else { return text };
        // Outer spans finish last and matter most, so go in reverse. If the text would exceed `HOPS_BYTES_MAX`, inner spans are dropped.
        let own = state.own.iter().rev().map(|record| to_json(record, node));
        for part in own.chain(state.received.clone()) {
            if text.len() + part.len() <= HOPS_BYTES_MAX {
                text += &part;
            }
        }
        text
    }

    pub(crate) fn add(&self, record: Record) {
        self.state().own.push(record);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn to_json(record: &Record, node: &str) -> String {
    let kind = match record.kind {
        Kind::Server => "server",
        Kind::Client => "client",
        Kind::Internal => "internal",
    };
    let attribute = |(key, value): &(&str, Value)| match value {
        Value::Text(text) => format!("{}:{}", quoted(key), quoted(text)),
        Value::Number(number) => format!("{}:{number}", quoted(key)),
    };
    format!(
        r#"{{"ID":"{:016x}","Parent":"{:016x}","Node":{},"Name":{},"Kind":"{kind}","StartMicros":{},"Micros":{},"Error":{},"Attributes":{{{}}}}},"#,
        record.id.span_id,
        record.parent_id,
        quoted(node),
        quoted(&record.name),
        record.start.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros(),
        record.duration.as_micros(),
        quoted(record.error_type.unwrap_or_default()),
        record.attributes.iter().map(attribute).collect::<Vec<_>>().join(","),
    )
}

/// Returns a JSON string in printable ASCII, which a header of HTTP/2 can carry.
fn quoted(text: &str) -> String {
    let mut json = String::from('"');
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(plain @ b' '..=b'~') if plain != b'"' && plain != b'\\' => json.push(plain.into()),
            _ => write!(json, "\\u{unit:04x}").unwrap_or_default(),
        }
    }
    json + "\""
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Context, SPANS_PER_CALL_MAX, Span, context::ContextExt as _};

    /// Runs a call with this many steps, and returns its collector.
    fn call(steps: u32) -> std::sync::Arc<Hops> {
        let caller = Context::collecting_hops();
        let span = Span::server(|| "call".into(), Some(caller.clone()));
        let _entered = span.enter();
        (0..steps).for_each(|_| drop(Span::child("step")));
        caller.hops().unwrap().clone()
    }

    fn parsed(text: &str) -> Vec<serde_json::Value> {
        serde_json::from_str(&format!("[{}]", text.trim_end_matches(','))).unwrap()
    }

    #[test]
    fn hops_are_withheld_until_they_are_permitted() {
        let hops = call(1);
        hops.receive(br#"{"Name":"later"},"#);
        assert_eq!(hops.encode(), "");
        assert!(hops.claim() && !hops.claim());
        hops.permit("s1");
        let spans = parsed(&hops.encode());
        assert_eq!(spans.iter().map(|span| &span["Name"]).collect::<Vec<_>>(), ["call", "step", "later"]);
        assert_eq!(spans[1]["Parent"], spans[0]["ID"]);
    }

    #[test]
    fn a_call_with_many_steps_has_a_bounded_response_that_begins_with_its_own_span() {
        let hops = call(10 * SPANS_PER_CALL_MAX);
        assert_eq!(hops.state().own.len(), SPANS_PER_CALL_MAX as usize + 1);
        hops.receive(&[b' '; HOPS_BYTES_MAX + 1]);
        hops.receive(b"\n");
        hops.permit("s1");
        assert!(hops.encode().len() <= HOPS_BYTES_MAX && hops.received().unwrap().is_empty());
        assert_eq!(parsed(&hops.encode())[0]["Name"], "call");
    }

    proptest! {
        #[test]
        fn any_name_stays_text(node in "(?s).{0,20}") {
            let hops = call(0);
            hops.permit(&node);
            let text = hops.encode();
            prop_assert!(text.bytes().all(|byte| matches!(byte, b' '..=b'~')));
            prop_assert_eq!(&parsed(&text)[0]["Node"], &node);
        }
    }
}
