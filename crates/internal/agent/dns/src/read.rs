//! Parser of requests.
//!
//! It keeps only the parts that an answer depends on. Names and numbers are read as Go's library reads them, with its errors. The data
//! of records other than the options is skipped.
use crate::{Unreadable, edns::Edns, name, record::record_type};

/// Longest name on the wire, in bytes, with the lengths of its labels.
const NAME_BYTES_MAX: usize = 255;
/// Number of pointers that are followed in one name.
const POINTERS_MAX: usize = 126;

/// A question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The name, with its final dot, escaped where necessary.
    pub name: String,
    /// The number of the type of records.
    pub record_type: u16,
    /// The number of the class; 1 is the internet.
    pub class: u16,
}

/// A request, as far as its answer depends on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The number that the answer repeats.
    pub id: u16,
    /// The second word: operation and flags.
    pub bits: u16,
    /// The first question; further ones are ignored.
    pub question: Option<Question>,
    /// Its options, if it has any.
    pub edns: Option<Edns>,
}

impl Request {
    /// Reads a message. No memory is reserved for the counts that its header claims.
    ///
    /// # Errors
    /// The message is invalid, with the error text of Go's library.
    pub fn read(message: &[u8]) -> Result<Self, Unreadable> {
        let mut reader = Reader { message, at: 0 };
        let [id, bits, questions, answers, authorities, additionals] = reader.header()?;
        let mut request = Self { id, bits, question: None, edns: None };
        if reader.is_at_end() {
            return Ok(request);
        }
        for _ in 0..questions {
            let question = reader.question()?;
            request.question.get_or_insert(question);
        }
        for count in [answers, authorities] {
            reader.records(count, |_| ())?;
        }
        // The last options apply.
        reader.records(additionals, |edns| request.edns = Some(edns))?;
        Ok(request)
    }
}

/// A record as it stands in a message.
pub(crate) struct RawRecord<'a> {
    pub(crate) name: String,
    pub(crate) record_type: u16,
    pub(crate) class: u16,
    pub(crate) ttl: u32,
    pub(crate) data: &'a [u8],
}

/// Position in a message.
pub(crate) struct Reader<'a> {
    pub(crate) message: &'a [u8],
    pub(crate) at: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn is_at_end(&self) -> bool {
        self.at >= self.message.len()
    }

    fn take<const N: usize>(&mut self, otherwise: Unreadable) -> Result<[u8; N], Unreadable> {
        let taken = self.message.get(self.at..).and_then(|rest| rest.first_chunk::<N>()).ok_or(otherwise)?;
        self.at += N;
        Ok(*taken)
    }

    fn uint16(&mut self) -> Result<u16, Unreadable> {
        self.take(Unreadable::UINT16).map(u16::from_be_bytes)
    }

    pub(crate) fn header(&mut self) -> Result<[u16; 6], Unreadable> {
        let mut words = [0; 6];
        for word in &mut words {
            *word = self.uint16()?;
        }
        Ok(words)
    }

    /// Reads a question. It may end after its name or its type, and its class may be cut.
    pub(crate) fn question(&mut self) -> Result<Question, Unreadable> {
        let mut question = Question { name: self.name()?, record_type: 0, class: 0 };
        if !self.is_at_end() {
            question.record_type = self.uint16()?;
        }
        if !self.is_at_end() {
            question.class = self.uint16().unwrap_or_else(|_| {
                self.at = self.message.len();
                0
            });
        }
        Ok(question)
    }

    /// Reads as many records as there are, at most `count`, and passes on the options among them.
    fn records(&mut self, count: u16, mut options: impl FnMut(Edns)) -> Result<(), Unreadable> {
        for _ in 0..count {
            if self.is_at_end() {
                break;
            }
            let record = self.record()?;
            if record.record_type == record_type::OPT {
                options(Edns::read(record.class, record.data)?);
            }
        }
        Ok(())
    }

    pub(crate) fn record(&mut self) -> Result<RawRecord<'a>, Unreadable> {
        let name = self.name()?;
        let (record_type, class) = (self.uint16()?, self.uint16()?);
        let ttl = u32::from_be_bytes(self.take(Unreadable::UINT32)?);
        let len = usize::from(self.uint16()?);
        let data = self.message.get(self.at..self.at + len).ok_or(Unreadable::RECORD)?;
        self.at += len;
        Ok(RawRecord { name, record_type, class, ttl, data })
    }

    /// Reads a name. It may point anywhere in the message, but only [`POINTERS_MAX`] times.
    pub(crate) fn name(&mut self) -> Result<String, Unreadable> {
        let mut name = String::new();
        let (mut left, mut pointers) = (NAME_BYTES_MAX, 0);
        let mut at = self.at;
        let mut after = None;
        loop {
            let [len] = byte(self.message, at)?;
            at += 1;
            match len {
                0 => break,
                0xC0.. => {
                    let [low] = byte(self.message, at)?;
                    after.get_or_insert(at + 1);
                    pointers += 1;
                    if pointers > POINTERS_MAX {
                        return Err(Unreadable::POINTERS);
                    }
                    at = usize::from(len & 0x3F) << 8 | usize::from(low);
                }
                0x40.. => return Err(Unreadable::LABEL),
                _ => {
                    let len = usize::from(len);
                    let label = self.message.get(at..at + len).ok_or(Unreadable::BUFFER)?;
                    left = left.checked_sub(len + 1).filter(|left| *left > 0).ok_or(Unreadable::LONG_NAME)?;
                    label.iter().for_each(|byte| name::push_escaped(&mut name, *byte));
                    name.push('.');
                    at += len;
                }
            }
        }
        self.at = after.unwrap_or(at);
        if name.is_empty() {
            name.push('.');
        }
        Ok(name)
    }
}

fn byte(message: &[u8], at: usize) -> Result<[u8; 1], Unreadable> {
    message.get(at).map(|byte| [*byte]).ok_or(Unreadable::BUFFER)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A question for `a.` of type A, followed by `rest`; the header claims `additionals` records.
    fn asked(additionals: u16, rest: &[u8]) -> Vec<u8> {
        let mut message = b"\x00\x07\x01\x00\x00\x01\x00\x00\x00\x00".to_vec();
        message.extend(additionals.to_be_bytes());
        message.extend(b"\x01a\x00\x00\x01\x00\x01");
        message.extend(rest);
        message
    }

    #[test]
    fn a_message_is_refused_in_gos_words() {
        let header = |rest: &[u8]| [b"\0\0\0\0\0\x01\0\0\0\0\0\0".as_slice(), rest].concat();
        let labels = |count: usize| [b"\x3F".as_slice(), &[b'a'; 63]].concat().repeat(count);
        let table: &[(Vec<u8>, &str)] = &[
            (vec![], "dns: overflow unpacking uint16"),
            (vec![0], "dns: overflow unpacking uint16"),
            (vec![0; 11], "dns: overflow unpacking uint16"),
            (header(b"\x05ab"), "dns: buffer size too small"),
            (header(b"\x02ab"), "dns: buffer size too small"),
            (header(b"\x80ab"), "dns: bad rdata"),
            (header(b"\x40ab"), "dns: bad rdata"),
            (header(b"\xC0\x0C\0\x01\0\x01"), "dns: too many compression pointers"),
            (header(b"\xC0"), "dns: buffer size too small"),
            (header(&[labels(4), vec![0, 0, 1, 0, 1]].concat()), "dns: domain name exceeded 255 wire-format octets"),
            (header(b"\x01a\0\0"), "dns: overflow unpacking uint16"),
            (asked(1, b"\0\0"), "dns: overflow unpacking uint16"),
            (asked(1, b"\0\0\x29\x10\0\0\0"), "dns: overflow unpacking uint32"),
            (asked(1, b"\0\0\x29\x10\0\0\0\0\0\0\x01"), "dns: overflowing header size"),
            (asked(1, b"\0\0\x29\x10\0\0\0\0\0\0\x01\0"), "dns: overflow unpacking opt"),
        ];
        for (message, expected) in table {
            assert_eq!(Request::read(message).unwrap_err().to_string(), *expected, "{message:02x?}");
        }
    }

    #[test]
    fn what_go_reads_is_read() {
        let question = |message: &[u8]| Request::read(message).unwrap().question;
        let named = |name: &str, record_type, class| Some(Question { name: name.into(), record_type, class });
        let header = |rest: &[u8]| [b"\0\0\0\0\0\x01\0\0\0\0\0\0".as_slice(), rest].concat();
        assert_eq!(question(&header(b"")), None, "a header alone, whatever it counts");
        assert_eq!(question(&header(b"\0\0\x01\0\x01")), named(".", 1, 1));
        assert_eq!(question(&header(b"\x01a\0")), named("a.", 0, 0), "it ends after the name");
        assert_eq!(question(&header(b"\x01a\0\0\x01\0")), named("a.", 1, 0), "its class is cut");
        assert_eq!(question(&header(b"\x03a.b\x02\xff \0\0\x01\0\x01")), named(r"a\.b.\255\ .", 1, 1));
        let request = Request::read(&asked(9, b"\0\0\x29\x10\0\0\0\x80\0\0\0")).unwrap();
        assert_eq!(request.edns, Some(Edns { udp_size: 4096, subnet: None }), "fewer records than are counted");
        assert_eq!(Request::read(&asked(0, b"trailing")).unwrap().edns, None);
    }
}
