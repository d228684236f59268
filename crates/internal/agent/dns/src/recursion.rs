//! Messages to and from recursors.
//!
//! A client's query goes to a recursor as it came, and the recursor's response comes back as it is, so every record type and option
//! passes. Only the message ID is replaced by a random one, so that a client cannot forge the recursor's response.
use std::net::{Ipv4Addr, Ipv6Addr};

use crate::{
    Question, Request,
    read::Reader,
    record::{Code, Data, Message, Record, bits, record_type},
    respond::reply,
    write::write,
};

/// Longest response over UDP to a query without options.
const UDP_BYTES_DEFAULT: usize = 512;
/// Largest number of records that are taken from a recursor for one name.
const EXTERNAL_RECORDS_MAX: usize = 256;
/// Largest number of answers among which those records are sought.
const CANDIDATES_MAX: usize = 2 * EXTERNAL_RECORDS_MAX;
const CLASS_INTERNET: u16 = 1;

/// An address or alias that a recursor gave for a name outside Consul's domains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalRecord(pub(crate) Record);

/// A recursor's response that belongs to its query.
#[derive(Clone, Debug)]
pub struct RecursorReply {
    message: Vec<u8>,
    flags: u16,
    records: Vec<ExternalRecord>,
}

impl RecursorReply {
    /// Makes the query for the IPv4 addresses of a name, with id 0; `None`: the name has no wire form.
    pub(crate) fn address_query(name: &str) -> Option<(Vec<u8>, Question)> {
        Self::query(name, record_type::A, bits::RECURSION_DESIRED)
    }

    /// Makes a query that a recursor answers or refuses without asking any other server.
    #[cfg(feature = "tokio")]
    pub(crate) fn root_query() -> Option<(Vec<u8>, Question)> {
        Self::query(".", record_type::NS, 0)
    }

    fn query(name: &str, record_type: u16, bits: u16) -> Option<(Vec<u8>, Question)> {
        let question = Question { name: name.to_owned(), record_type, class: CLASS_INTERNET };
        let request = Request { id: 0, bits: 0, question: Some(question.clone()), edns: None };
        let query = Message { bits, ..reply(&request, false) };
        Some((write(&query).ok()?, question))
    }

    /// Reads a message from a recursor; `None`: it is malformed, or not the response to this id and question.
    pub fn read(message: &[u8], id: u16, asked: &Question) -> Option<Self> {
        let mut reader = Reader { message, at: 0 };
        let [its_id, flags, questions, answers, authorities, additionals] = reader.header().ok()?;
        if its_id != id || flags & bits::RESPONSE == 0 {
            return None;
        }
        let mut reply = Self { message: message.to_vec(), flags, records: Vec::new() };
        // A server that rejects a query need not repeat it.
        if questions == 0 && !reply.is_final() {
            return Some(reply);
        }
        let repeated = reader.question().ok().filter(|_| questions == 1)?;
        if !repeated.name.eq_ignore_ascii_case(&asked.name)
            || (repeated.record_type, repeated.class) != (asked.record_type, asked.class)
        {
            return None;
        }
        let records = u32::from(answers) + u32::from(authorities) + u32::from(additionals);
        let mut candidates = Vec::new();
        for index in 0..records {
            let Ok(record) = reader.record() else {
                if reply.is_truncated() {
                    break;
                }
                return None;
            };
            if index >= answers.into() || record.class != CLASS_INTERNET || candidates.len() == CANDIDATES_MAX {
                continue;
            }
            let data = match record.record_type {
                record_type::A => Data::A(Ipv4Addr::from(<[u8; 4]>::try_from(record.data).ok()?)),
                record_type::AAAA => Data::Aaaa(Ipv6Addr::from(<[u8; 16]>::try_from(record.data).ok()?)),
                record_type::CNAME => Data::Cname(Reader { message, at: reader.at - record.data.len() }.name().ok()?),
                _ => continue,
            };
            candidates.push(Record { name: record.name, ttl: record.ttl, data });
        }
        reply.records = chain_from(repeated.name, candidates);
        Some(reply)
    }

    /// True for success and for NXDOMAIN. After any other code the next recursor is asked.
    pub(crate) fn is_final(&self) -> bool {
        [Code::Success as u16, Code::NoSuchName as u16].contains(&(self.flags & bits::CODE))
    }

    /// True if the recursor has left out records that did not fit.
    pub fn is_truncated(&self) -> bool {
        self.flags & bits::TRUNCATED != 0
    }

    /// Returns the aliases and addresses of the name in question.
    pub(crate) fn into_records(self) -> Vec<ExternalRecord> {
        self.records
    }

    /// Returns the response for the client. If it is longer than the client's datagrams may be, the client is told to use TCP.
    pub fn into_response(mut self, request: &Request, transport: crate::Transport) -> Vec<u8> {
        let announced = request.edns.as_ref().map_or(0, |edns| usize::from(edns.udp_size));
        if transport == crate::Transport::Udp && self.message.len() > announced.max(UDP_BYTES_DEFAULT) {
            let empty = Message { bits: self.flags | bits::TRUNCATED, ..reply(request, false) };
            return write(&empty).unwrap_or_default();
        }
        if let Some(id) = self.message.first_chunk_mut() {
            *id = request.id.to_be_bytes();
        }
        self.message
    }

    /// Returns the response for a client whose query no recursor has answered: SERVFAIL.
    pub fn failure(request: &Request) -> Vec<u8> {
        let mut response = reply(request, false);
        response.bits |= bits::RECURSION_AVAILABLE;
        response.set_code(Code::ServerFailure);
        response.additional.extend(crate::respond::options(request, false));
        write(&response).unwrap_or_default()
    }
}

/// Returns the chain of aliases that starts at `name` and its addresses, in the order of the chain. A recursor may list them in any
/// order. Records of other names are left out, as they could poison a client's cache.
fn chain_from(name: String, mut candidates: Vec<Record>) -> Vec<ExternalRecord> {
    let mut chain = Vec::new();
    let mut next = Some(name);
    while let Some(wanted) = next.take() {
        for record in candidates.extract_if(.., |record| record.name.eq_ignore_ascii_case(&wanted)) {
            match &record.data {
                Data::Cname(_) if next.is_some() => continue,
                Data::Cname(target) => next = Some(target.clone()),
                _ => {}
            }
            chain.push(ExternalRecord(record));
        }
    }
    chain.truncate(EXTERNAL_RECORDS_MAX);
    chain
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Transport;

    fn record(name: &str, data: Data) -> Record {
        Record { name: name.into(), ttl: 30, data }
    }

    /// Returns the query for `name`, and a response with these answers.
    fn exchange(name: &str, answer: Vec<Record>) -> (Request, Question, Vec<u8>) {
        let (query, question) = RecursorReply::address_query(name).unwrap();
        let request = Request::read(&query).unwrap();
        let response = write(&Message { answer, ..reply(&request, true) }).unwrap();
        (request, question, response)
    }

    #[test]
    fn only_the_chain_from_the_name_is_taken() {
        let chain = [record("a.org.", Data::Cname("b.org.".into())), record("B.org.", Data::A([10, 0, 0, 1].into()))];
        let foreign = record("web.service.consul.", Data::A([10, 6, 6, 6].into()));
        let (_, question, response) = exchange("a.org.", vec![chain[0].clone(), foreign, chain[1].clone()]);
        assert_eq!(RecursorReply::read(&response, 0, &question).unwrap().into_records(), chain.map(ExternalRecord));
    }

    #[test]
    fn the_chain_is_found_in_any_order_and_a_circle_ends() {
        let alias = |name, target: &str| record(name, Data::Cname(target.into()));
        for last in [record("c.org.", Data::A([10, 0, 0, 1].into())), alias("c.org.", "a.org.")] {
            let chain = [alias("a.org.", "b.org."), alias("b.org.", "c.org."), last];
            for order in [[2, 1, 0], [1, 2, 0], [0, 2, 1]] {
                let (_, question, response) = exchange("a.org.", order.map(|at| chain[at].clone()).into());
                let records = RecursorReply::read(&response, 0, &question).unwrap().into_records();
                assert_eq!(records, chain.clone().map(ExternalRecord));
            }
        }
    }

    #[test]
    fn a_response_to_another_query_is_none() {
        let (_, question, response) = exchange("a.org.", vec![record("a.org.", Data::A([10, 0, 0, 1].into()))]);
        let read = |message: &[u8], id, question: &Question| RecursorReply::read(message, id, question).is_some();
        assert!(read(&response, 0, &Question { name: "A.ORG.".into(), ..question.clone() }));
        assert!(!read(&response, 1, &question), "another id");
        assert!(!read(&response, 0, &Question { name: "b.org.".into(), ..question.clone() }));
        assert!(!read(&response, 0, &Question { record_type: record_type::TXT, ..question.clone() }));
        assert!(!read(&response[..response.len() - 1], 0, &question), "cut off");
        assert!(!read(&RecursorReply::address_query("a.org.").unwrap().0, 0, &question), "the query, echoed");
    }

    #[test]
    fn a_response_that_exceeds_the_clients_datagram_is_truncated() {
        let many = (0..100).map(|last| record("a.org.", Data::A([10, 0, 0, last].into()))).collect();
        let (request, question, response) = exchange("a.org.", many);
        let (request, reply) = (Request { id: 9, ..request }, RecursorReply::read(&response, 0, &question).unwrap());
        assert_eq!(reply.clone().into_response(&request, Transport::Tcp), [&[0, 9], &response[2..]].concat());
        let short = reply.into_response(&request, Transport::Udp);
        assert!(RecursorReply::read(&short, 9, &question).unwrap().is_truncated());
        assert!(short.len() <= UDP_BYTES_DEFAULT);
    }

    proptest! {
        #[test]
        fn a_damaged_response_gives_no_record_of_another_name(at in 0usize..64, byte: u8) {
            let (_, question, mut response) = exchange("a.org.", vec![record("a.org.", Data::A([10, 0, 0, 1].into()))]);
            let at = at % response.len();
            response[at] = byte;
            let records = RecursorReply::read(&response, 0, &question).map(RecursorReply::into_records);
            prop_assert!(records.iter().flatten().all(|record| record.0.name.eq_ignore_ascii_case("a.org.")));
        }
    }
}
