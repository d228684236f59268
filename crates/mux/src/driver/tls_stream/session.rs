//! A TLS session on rustls's unbuffered API. It stores only pending bytes: incomplete records, unread plaintext and unsent records.
use std::io::{self, IoSlice};

use bytes::BytesMut;
use tokio::io::ReadBuf;
use tokio_rustls::rustls::{
    CommonState, Error,
    client::{ClientConnectionData, UnbufferedClientConnection},
    server::{ServerConnectionData, UnbufferedServerConnection},
    unbuffered::{ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus, WriteTraffic},
};

/// Maximum total size of the records of an incomplete handshake message. rustls's buffered API has the same limit.
pub(super) const INCOMPLETE_BYTES_MAX: usize = 0xffff;

/// Maximum number of plaintext bytes in one TLS record.
const RECORD_BYTES: usize = 16 * 1024;

/// Abstracts over rustls's unbuffered client and server connections, which have no common trait.
pub(in crate::driver) trait UnbufferedConnection: Unpin {
    type Data;

    fn state(&self) -> &CommonState;
    fn process<'c, 'r>(&'c mut self, records: &'r mut [u8]) -> UnbufferedStatus<'c, 'r, Self::Data>;
}

impl UnbufferedConnection for UnbufferedClientConnection {
    type Data = ClientConnectionData;

    fn state(&self) -> &CommonState {
        self
    }

    fn process<'c, 'r>(&'c mut self, records: &'r mut [u8]) -> UnbufferedStatus<'c, 'r, Self::Data> {
        self.process_tls_records(records)
    }
}

impl UnbufferedConnection for UnbufferedServerConnection {
    type Data = ServerConnectionData;

    fn state(&self) -> &CommonState {
        self
    }

    fn process<'c, 'r>(&'c mut self, records: &'r mut [u8]) -> UnbufferedStatus<'c, 'r, Self::Data> {
        self.process_tls_records(records)
    }
}

pub(super) struct Session<S> {
    tls: S,
    /// Received bytes that rustls has not consumed yet: the start of a record, or the records of an incomplete handshake message.
    ///
    /// rustls stores offsets into these bytes, so the input of every call to rustls must start with them. rustls has already processed
    /// every complete record among them.
    incomplete: Box<[u8]>,
    /// Decrypted bytes that did not fit into the reader's buffer.
    pub(super) unread: BytesMut,
    /// Encrypted records that have not been written to the socket yet.
    pub(super) unsent: BytesMut,
    /// The error that ended the session. It is stored because rustls's unbuffered API would keep working after some fatal errors, such
    /// as a forged record.
    failure: Option<Box<Error>>,
    is_closed_by_peer: bool,
    is_closed: bool,
}

impl<S: UnbufferedConnection> Session<S> {
    pub(super) fn new(tls: S) -> Self {
        Self {
            tls,
            incomplete: Box::default(),
            unread: BytesMut::new(),
            unsent: BytesMut::new(),
            failure: None,
            is_closed_by_peer: false,
            is_closed: false,
        }
    }

    pub(super) fn state(&self) -> &CommonState {
        self.tls.state()
    }

    /// Returns the leftover input. The caller must put these bytes at the start of the input to the next [`receive`](Self::receive).
    pub(super) fn incomplete(&self) -> &[u8] {
        &self.incomplete
    }

    /// Returns true after the peer's `close_notify`.
    pub(super) fn is_closed_by_peer(&self) -> bool {
        self.is_closed_by_peer
    }

    /// Returns the error that ended the session, if there was one.
    pub(super) fn check(&self) -> io::Result<()> {
        match &self.failure {
            None => Ok(()),
            Some(error) => Err(io::Error::new(io::ErrorKind::InvalidData, Error::clone(error))),
        }
    }

    /// Processes every complete record in `records`.
    ///
    /// Plaintext is copied to `into`, and any excess to `unread`. Records that must be sent to the peer are appended to `unsent`.
    pub(super) fn receive(&mut self, records: &mut [u8], into: &mut ReadBuf<'_>) -> io::Result<()> {
        self.check()?;
        self.incomplete = Box::default();
        match self.process(records, into) {
            Ok(rest) if rest.len() < INCOMPLETE_BYTES_MAX => self.incomplete = rest.into(),
            Ok(_) => self.fail(Error::General("message buffer full".into())),
            Err(error) => self.fail(error),
        }
        self.check()
    }

    /// Runs rustls on `records` until it needs more input. Returns the unconsumed bytes, which must be passed to rustls again.
    fn process<'r>(&mut self, mut records: &'r mut [u8], into: &mut ReadBuf<'_>) -> Result<&'r [u8], Error> {
        loop {
            let UnbufferedStatus { mut discard, state } = self.tls.process(records);
            let mut needs_input = false;
            match state? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record().transpose()? {
                        discard += record.discard;
                        let room = if self.unread.is_empty() { into.remaining() } else { 0 };
                        let (now, later) = record.payload.split_at(record.payload.len().min(room));
                        into.put_slice(now);
                        self.unread.extend_from_slice(later);
                    }
                }
                ConnectionState::EncodeTlsData(record) => append(record, &mut self.unsent)?,
                // `unsent` is written before any later record, so its records count as transmitted.
                ConnectionState::TransmitTlsData(transmit) => transmit.done(),
                ConnectionState::PeerClosed | ConnectionState::Closed => {
                    self.is_closed_by_peer = true;
                    return Ok(&[]);
                }
                ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => needs_input = true,
                _ => return Err(Error::General("early data is not accepted".into())),
            }
            records = std::mem::take(&mut records).get_mut(discard..).unwrap_or_default();
            if needs_input {
                return Ok(records);
            }
        }
    }

    /// Ends the session, and queues the alert that rustls has for the peer.
    fn fail(&mut self, error: Error) {
        self.failure = Some(Box::new(error));
        self.unread = BytesMut::new();
        // As long as rustls has records to send, `process` returns them without looking at its input. So empty input is enough to
        // collect the alert.
        while self.state().wants_write()
            && let Ok(ConnectionState::EncodeTlsData(record)) = self.tls.process(&mut []).state
            && append(record, &mut self.unsent).is_ok()
        {}
    }

    /// Encrypts `plaintext` into `records`, and returns the length of the records.
    pub(super) fn encrypt(&mut self, plaintext: &[u8], records: &mut [u8]) -> io::Result<usize> {
        self.write(|traffic| traffic.encrypt(plaintext, records))
    }

    /// Encrypts up to `bytes_max` bytes of `parts` into `records`, whose last 16 KiB serve as scratch space. Returns the number of
    /// plaintext bytes consumed, and the total length of the records.
    ///
    /// Records are filled as if `parts` were one contiguous slice. Plaintext is copied to the scratch space only for a record that no
    /// single part fills completely. All other records are encrypted directly from their part.
    pub(super) fn encrypt_parts(
        &mut self,
        parts: &[IoSlice<'_>],
        bytes_max: usize,
        records: &mut [u8],
    ) -> io::Result<(usize, usize)> {
        let (records, gathered) = records.split_at_mut(records.len() - RECORD_BYTES);
        let (mut taken, mut length, mut gathered_bytes) = (0, 0, 0);
        for part in parts {
            let part = &part[..part.len().min(bytes_max - taken)];
            taken += part.len();
            let (start, rest) = part.split_at(part.len().min((RECORD_BYTES - gathered_bytes) % RECORD_BYTES));
            gathered[gathered_bytes..][..start.len()].copy_from_slice(start);
            gathered_bytes += start.len();
            if gathered_bytes == RECORD_BYTES {
                length += self.encrypt(gathered, &mut records[length..])?;
                gathered_bytes = 0;
            }
            let (whole_records, end) = rest.split_at(rest.len() - rest.len() % RECORD_BYTES);
            if !whole_records.is_empty() {
                length += self.encrypt(whole_records, &mut records[length..])?;
            }
            gathered[gathered_bytes..][..end.len()].copy_from_slice(end);
            gathered_bytes += end.len();
        }
        length += self.encrypt(&gathered[..gathered_bytes], &mut records[length..])?;
        Ok((taken, length))
    }

    /// Queues `close_notify`, unless the session has ended already. `records` is scratch space.
    pub(super) fn close(&mut self, records: &mut [u8]) {
        if let Ok(length) = self.write(|traffic| traffic.queue_close_notify(records)) {
            self.unsent.extend_from_slice(&records[..length]);
        }
        self.is_closed = true;
    }

    fn write(
        &mut self,
        write: impl FnOnce(&mut WriteTraffic<'_, S::Data>) -> Result<usize, EncryptError>,
    ) -> io::Result<usize> {
        self.check()?;
        if !self.is_closed
            && let UnbufferedStatus { discard: 0, state: Ok(ConnectionState::WriteTraffic(mut traffic)) } =
                self.tls.process(&mut self.incomplete)
        {
            return write(&mut traffic).map_err(io::Error::other);
        }
        Err(io::ErrorKind::BrokenPipe.into())
    }
}

/// Appends a record of the handshake, or an alert, to `unsent`.
fn append<Data>(mut record: EncodeTlsData<'_, Data>, unsent: &mut BytesMut) -> Result<(), Error> {
    let start = unsent.len();
    // rustls reports a record's length only through this error, so encode into an empty buffer first to learn the length.
    if let Err(EncodeError::InsufficientSize(needed)) = record.encode(&mut []) {
        unsent.resize(start + needed.required_size, 0);
        record.encode(&mut unsent[start..]).map_err(|error| Error::General(error.to_string()))?;
    }
    Ok(())
}
