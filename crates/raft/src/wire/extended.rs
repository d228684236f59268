//! Defines the extra fields that proconsul adds to hashicorp/raft's messages. Go servers ignore these fields, and never send them.
use proconsul_msgpack::{EncodeError, Wire, encode_into};

use super::{
    AppendEntriesResponse, Decoder, Header, REQUEST_PRE_VOTE, REQUEST_VOTE, Request, TIMEOUT_NOW, VoteRequest,
    WireError,
};

/// A Raft request with two fields that hashicorp/raft lacks: the id of the server that a vote request is addressed to, and the term in
/// which a `TimeoutNow` was sent.
pub(crate) struct Addressed {
    pub(crate) request: Request,
    /// Id of the voter that the candidate means to ask. It is empty in other requests than votes and pre-votes, and in
    /// requests from Go servers.
    pub(crate) voter_id: String,
    /// Term of the leader that sends a `TimeoutNow`. It is 0 in other requests, which have their own term, and in
    /// requests from Go servers.
    pub(crate) term: u64,
}

#[derive(Default, Wire)]
struct AddressedTimeoutNow {
    #[wire(embed)]
    header: Header,
    term: u64,
}

#[derive(Default, Wire)]
struct AddressedVote {
    #[wire(embed)]
    request: VoteRequest,
    #[wire("VoterID")]
    voter_id: String,
}

/// A follower's response, with the lease that it grants.
#[derive(Default, Wire)]
pub(crate) struct LeasedResponse {
    #[wire(embed)]
    pub(crate) response: AppendEntriesResponse,
    /// The lease in milliseconds: this follower votes for no other server for this long after the request was sent. Go
    /// servers omit it, which reads as 0.
    #[wire(omit_empty)]
    pub(crate) lease_ms: u64,
}

impl From<Request> for Addressed {
    fn from(request: Request) -> Self {
        Self { request, voter_id: String::new(), term: 0 }
    }
}

impl Addressed {
    /// Appends the type byte and the value to `to`.
    pub(crate) fn encode(self, to: &mut Vec<u8>) -> Result<(), EncodeError> {
        let (kind, request) = match self.request {
            Request::Vote(request) => (REQUEST_VOTE, request),
            Request::PreVote(request) => (REQUEST_PRE_VOTE, request),
            Request::TimeoutNow(header) => {
                to.push(TIMEOUT_NOW);
                return encode_into(to, &AddressedTimeoutNow { header, term: self.term });
            }
            other => return other.encode(to),
        };
        to.push(kind);
        encode_into(to, &AddressedVote { request, voter_id: self.voter_id })
    }

    /// Takes the next request; `None`: more bytes are needed.
    pub(crate) fn decode(decoder: &mut Decoder) -> Result<Option<Self>, WireError> {
        let kind = match decoder.buffer.first().copied() {
            Some(REQUEST_VOTE) => Request::Vote,
            Some(REQUEST_PRE_VOTE) => Request::PreVote,
            Some(TIMEOUT_NOW) => {
                let order = decoder.value_after(1)?;
                return Ok(order
                    .map(|AddressedTimeoutNow { header, term }| Self { term, ..Request::TimeoutNow(header).into() }));
            }
            _ => return Ok(decoder.request()?.map(Self::from)),
        };
        let vote = decoder.value_after(1)?;
        Ok(vote.map(|AddressedVote { request, voter_id }| Self { voter_id, ..kind(request).into() }))
    }
}
