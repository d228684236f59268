//! A query for SRV records, and the records of its response (RFC 2782).
use std::collections::BTreeSet;

use hickory_proto::{
    op::{Header, Message, MessageType, OpCode, Query, ResponseCode},
    rr::{Name, RData, RecordType},
    serialize::binary::{BinDecodable, BinDecoder},
};

/// Encodes a query; `None` if the name is invalid.
pub(super) fn query(id: u16, name: &str) -> Option<Vec<u8>> {
    let name = Name::from_labels(name.strip_suffix('.').unwrap_or(name).split('.').map(str::as_bytes)).ok()?;
    let mut query = Message::new(id, MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name, RecordType::SRV)).to_vec().ok()
}

/// Returns the header of a message, if it is a response with the ID and the question of a query. A truncated one may end after them.
pub(super) fn header_of_response(message: &[u8], query: &[u8]) -> Option<Header> {
    let head = |bytes| {
        let mut decoder = BinDecoder::new(bytes);
        Header::read(&mut decoder).ok().zip(Query::read(&mut decoder).ok())
    };
    let ((header, question), (sent, asked)) = head(message).zip(head(query))?;
    (header.message_type == MessageType::Response && header.id == sent.id && question == asked).then_some(header)
}

/// Returns `HOST:PORT` of each record, by priority; `None` if the response is malformed or reports a failure.
pub(crate) fn records(response: &[u8]) -> Option<Vec<String>> {
    let response = Message::from_vec(response).ok()?;
    if ![ResponseCode::NoError, ResponseCode::NXDomain].contains(&response.response_code) {
        return None;
    }
    let fits = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    let found: BTreeSet<_> = (response.answers.iter())
        .filter_map(|record| if let RData::SRV(srv) = &record.data { Some(srv) } else { None })
        // The root as the target says that the service is not offered.
        .filter(|srv| !srv.target.is_root() && srv.target.iter().flatten().all(fits))
        .map(|srv| (srv.priority, format!("{}:{}", srv.target.to_ascii().trim_end_matches('.'), srv.port)))
        .collect();
    Some(found.into_iter().map(|(_, address)| address).collect())
}
