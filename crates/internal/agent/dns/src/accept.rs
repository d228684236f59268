//! Decides whether a message on a DNS port is answered, rejected with an error code, or ignored. The rules are the same as in
//! `miekg/dns`, which Consul uses.
use crate::{
    Request,
    record::{Code, bits},
};

/// Length of a message's header.
pub(crate) const HEADER_BYTES: usize = 12;
const OPCODE_NOTIFY: u16 = 4 << 11;
const RESERVED_BIT: u16 = 1 << 6;

/// Decision about a message that arrived on a DNS port.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Accepted {
    /// A query to answer.
    Query(Request),
    /// An invalid query, and its response: a header with an error code. It is never longer than the query.
    Rejected(Vec<u8>),
    /// A response, or less than a header. Answering it could start a loop between two servers.
    Ignored,
}

/// Decides what to do with a message.
pub fn accept(message: &[u8]) -> Accepted {
    let Some(header) = message.first_chunk::<HEADER_BYTES>() else { return Accepted::Ignored };
    let [id, flags, questions, answers, authorities, additionals] =
        [0, 2, 4, 6, 8, 10].map(|at| u16::from_be_bytes([header[at], header[at + 1]]));
    let reject = |opcode: u16, code: Code| {
        let kept = flags & !(bits::OPCODE | bits::AUTHORITATIVE | RESERVED_BIT | bits::CODE);
        let flags = kept | bits::RESPONSE | opcode | code as u16;
        Accepted::Rejected([id, flags, 0, 0, 0, 0].map(u16::to_be_bytes).concat())
    };
    let opcode = flags & bits::OPCODE;
    if flags & bits::RESPONSE != 0 {
        return Accepted::Ignored;
    }
    if opcode != 0 && opcode != OPCODE_NOTIFY {
        return reject(opcode, Code::NotImplemented);
    }
    // NOTIFY may carry one answer, IXFR one authority, and any query its options and a signature.
    if questions != 1 || answers > 1 || authorities > 1 || additionals > 2 {
        return reject(0, Code::FormatError);
    }
    Request::read(message).map_or_else(|_| reject(0, Code::FormatError), Accepted::Query)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(flags: u16, counts: [u16; 4], rest: &[u8]) -> Vec<u8> {
        [&[7, flags].map(u16::to_be_bytes).concat(), &counts.map(u16::to_be_bytes).concat(), rest].concat()
    }

    #[test]
    fn a_message_that_is_no_query_gets_an_error_code_or_nothing() {
        let question = b"\x01a\0\0\x01\0\x01";
        let rejected = |flags| Accepted::Rejected(message(flags, [0; 4], b""));
        let table = [
            (vec![0; 11], Accepted::Ignored),
            (message(0x8000, [1, 0, 0, 0], question), Accepted::Ignored),
            (message(0x2900, [1, 0, 0, 0], question), rejected(0xA904)),
            (message(0x0100, [0, 0, 0, 0], b""), rejected(0x8101)),
            (message(0x0100, [2, 0, 0, 0], question), rejected(0x8101)),
            (message(0x0540, [1, 0, 0, 3], question), rejected(0x8101)),
            (message(0, [1, 0, 0, 0], b"\xC0\x0C"), rejected(0x8001)),
        ];
        for (message, expected) in table {
            assert_eq!(accept(&message), expected, "{message:02x?}");
        }
        assert!(matches!(accept(&message(0x0100, [1, 0, 0, 0], question)), Accepted::Query(_)));
    }

    proptest! {
        #[test]
        fn a_rejection_amplifies_nothing(message in prop::collection::vec(any::<u8>(), 0..64)) {
            if let Accepted::Rejected(response) = accept(&message) {
                prop_assert!(response.len() <= message.len());
                prop_assert_eq!(accept(&response), Accepted::Ignored);
            }
        }
    }
}
