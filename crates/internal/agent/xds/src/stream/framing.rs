//! gRPC's framing of messages.
//!
//! The stream does without `tonic`'s codec, which keeps a buffer of at least 8 KiB in each direction for as long as a call lasts.
use bytes::{BufMut, Bytes, BytesMut};
use http_body_util::BodyExt;
use proconsul_grpc_server::EXTERNAL_MESSAGE_BYTES_MAX;
use proconsul_types::internal::GRPC_PREFIX_BYTES;
use tonic::{Status, body::Body};

use super::DeltaResponse;

/// The requests of one call. It holds no memory between two messages.
pub(super) struct Requests {
    body: Body,
    buffer: BytesMut,
}

impl Requests {
    pub(super) fn new(body: Body) -> Self {
        Self { body, buffer: BytesMut::new() }
    }

    /// Waits for the next message; `None`: the proxy has closed its side. Dropping the future loses nothing.
    ///
    /// # Errors
    /// The message is compressed, too large or cut off, or the connection has failed. The texts are grpc-go's.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(&[compressed, a, b, c, d]) = self.buffer.first_chunk::<GRPC_PREFIX_BYTES>() {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if compressed != 0 {
                    return Err(Status::internal("grpc: compressed flag set with identity or empty encoding"));
                }
                if length > EXTERNAL_MESSAGE_BYTES_MAX {
                    return Err(Status::resource_exhausted(format!(
                        "grpc: received message larger than max ({length} vs. {EXTERNAL_MESSAGE_BYTES_MAX})"
                    )));
                }
                if self.buffer.len() >= GRPC_PREFIX_BYTES + length {
                    let message = self.buffer.split_to(GRPC_PREFIX_BYTES + length).freeze().slice(GRPC_PREFIX_BYTES..);
                    if self.buffer.is_empty() {
                        self.buffer = BytesMut::new();
                    }
                    return Ok(Some(message));
                }
            }
            match self.body.frame().await.transpose()? {
                Some(frame) => self.buffer.extend_from_slice(&frame.into_data().unwrap_or_default()),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(Status::internal("unexpected EOF")),
            }
        }
    }
}

/// Encodes responses into one buffer, each with its prefix.
///
/// # Errors
/// A response exceeds the 4 GiB that a prefix can state.
pub(super) fn encode(responses: &[DeltaResponse]) -> Result<Bytes, Status> {
    let mut out = Vec::with_capacity(responses.iter().map(|response| GRPC_PREFIX_BYTES + response.encoded_len()).sum());
    for response in responses {
        let too_large = |_| Status::resource_exhausted("the configuration is too large for a gRPC message");
        out.put_u8(0);
        out.put_u32(u32::try_from(response.encoded_len()).map_err(too_large)?);
        response.encode(&mut out);
    }
    Ok(out.into())
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, stream};
    use http_body::Frame;
    use http_body_util::StreamBody;
    use proptest::{collection::vec, prelude::*};
    use tonic::Code;

    use super::*;

    /// Reads a body that arrives in pieces of `cut` bytes, and returns its messages and its status.
    fn read(bytes: &[u8], cut: usize) -> (Vec<Bytes>, Code) {
        let frames: Vec<_> =
            bytes.chunks(cut).map(|piece| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(piece)))).collect();
        let (mut requests, mut messages) =
            (Requests::new(Body::new(StreamBody::new(stream::iter(frames)))), Vec::new());
        loop {
            match requests.next().now_or_never().expect("the body is complete") {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => return (messages, Code::Ok),
                Err(status) => return (messages, status.code()),
            }
        }
    }

    #[test]
    fn a_compressed_oversized_or_truncated_message_is_an_error() {
        for (bytes, code) in [
            (&[1, 0, 0, 0, 0][..], Code::Internal),
            (&[0, 255, 0, 0, 0], Code::ResourceExhausted),
            (&[0, 0, 0, 0, 2, 7], Code::Internal),
        ] {
            assert_eq!(read(bytes, 2), (Vec::new(), code), "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn where_a_frame_ends_does_not_matter(messages in vec(vec(any::<u8>(), 0..40), 0..6), cut in 1usize..64) {
            let framed = messages.iter().flat_map(|message| [&[0, 0, 0, 0, message.len() as u8][..], message].concat());
            let expected: Vec<_> = messages.iter().cloned().map(Bytes::from).collect();
            prop_assert_eq!(read(&framed.collect::<Vec<_>>(), cut), (expected, Code::Ok));
        }
    }
}
