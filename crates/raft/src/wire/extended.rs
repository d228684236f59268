//! Keys that proconsul adds to hashicorp/raft's messages. Go's servers skip them, and never send them.
use proconsul_msgpack::{EncodeError, Wire, encode_into};

use super::{AppendEntriesResponse, Decoder, REQUEST_PRE_VOTE, REQUEST_VOTE, Request, VoteRequest, WireError};

/// A request, with the id of the voter that it is meant for. Only votes and pre-votes carry the id; empty: there is none.
pub(crate) struct Addressed {
    pub(crate) request: Request,
    pub(crate) voter_id: String,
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
    /// Milliseconds from the sending of the request for which the leader may count on this follower; 0: not stated.
    #[wire(omit_empty)]
    pub(crate) lease_ms: u64,
}

impl From<Request> for Addressed {
    fn from(request: Request) -> Self {
        Self { request, voter_id: String::new() }
    }
}

impl Addressed {
    /// Appends the type byte and the value to `to`.
    pub(crate) fn encode(self, to: &mut Vec<u8>) -> Result<(), EncodeError> {
        let (kind, request) = match self.request {
            Request::Vote(request) => (REQUEST_VOTE, request),
            Request::PreVote(request) => (REQUEST_PRE_VOTE, request),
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
            _ => return Ok(decoder.request()?.map(Self::from)),
        };
        let vote = decoder.value_after(1)?;
        Ok(vote.map(|AddressedVote { request, voter_id }| Self { request: kind(request), voter_id }))
    }
}
