//! Refuses handshakes in a build without TLS, as a port without a certificate does.
use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant as Deadline;

use super::{Destination, Dispatcher, Refusal, Routed};
use crate::{
    Posture, Reason, Row, Verdict,
    driver::{Entry, Serve, Stream, Transport},
    row_of_byte,
};

impl<H: Serve> Dispatcher<H> {
    pub(super) fn posture(&self) -> Posture {
        Posture { http2_preface: self.settings.http2_preface, ..Posture::default() }
    }

    pub(super) async fn start_tls(
        &self,
        _: Verdict,
        ahead: Bytes,
        transport: Transport,
        _: Deadline,
        entry: &Arc<Entry>,
    ) -> Result<Routed, Refusal> {
        let row = ahead.first().and_then(|byte| row_of_byte(*byte)).ok_or_else(|| no_certificate(None))?;
        Ok(Routed { row, to: Destination::Nobody, io: Stream::plain(ahead.slice(1..), transport, Arc::clone(entry)) })
    }

    pub(super) async fn enter_tls_port(
        &self,
        row: &'static Row,
        _: Transport,
        _: &Arc<Entry>,
    ) -> Result<Routed, Refusal> {
        Err(no_certificate(Some(row)))
    }
}

fn no_certificate(row: Option<&'static Row>) -> Refusal {
    Refusal { row, reason: Reason::NoCertificate, detail: None, io: None }
}
