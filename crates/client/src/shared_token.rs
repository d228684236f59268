//! An ACL token that can be replaced while a program runs, and the code that inserts it into encoded requests.
use std::{borrow::Cow, sync::Arc};

use parking_lot::RwLock;
use proconsul_msgpack::{Decoder, GoStr, encode_into};
use proconsul_structs::Token;

/// An ACL token that can be replaced while a program runs. Clones share the token.
///
/// A client that has one in its [`Options`](crate::Options) sends it with every request whose token [was never set](Token::is_set),
/// including the requests of watches, sessions and locks, and the gRPC calls and views of a cluster. An open stream keeps
/// the token that it began with.
#[derive(Clone, Debug, Default)]
pub struct SharedToken(Arc<RwLock<Token>>);

impl SharedToken {
    /// Creates a token with this secret ID.
    pub fn new(secret: impl Into<GoStr>) -> Self {
        Self(Arc::new(RwLock::new(Token::new(secret))))
    }

    /// Replaces the token, from the next request on.
    pub fn set(&self, secret: impl Into<GoStr>) {
        *self.0.write() = Token::new(secret);
    }

    /// Returns the current token.
    pub fn get(&self) -> Token {
        self.0.read().clone()
    }

    /// Inserts the token into an encoded request whose `Token` field is empty.
    pub(crate) fn add_to<'b>(&self, body: &'b [u8]) -> Cow<'b, [u8]> {
        let token = self.get();
        let Some(at) = empty_token(body).filter(|_| !token.is_anonymous()) else { return Cow::Borrowed(body) };
        let mut with_token = Vec::with_capacity(body.len() + token.reveal().len() + 3);
        with_token.extend_from_slice(&body[..at]);
        // Encoding a string cannot fail in practice.
        if encode_into(&mut with_token, token.reveal()).is_err() {
            return Cow::Borrowed(body);
        }
        with_token.extend_from_slice(&body[at + 1..]);
        Cow::Owned(with_token)
    }
}

/// Secret id of the anonymous token. Servers use it for a request whose token is empty.
const ANONYMOUS: &str = "anonymous";

/// Returns the token to put into a request that is encoded before the client's token is added, such as a subscription
/// or a body for `call_raw`.
///
/// On the wire, a token that was set to empty looks like one that was never set, and would be replaced with the
/// client's token. So it is sent as the anonymous token's secret ID instead.
pub(crate) fn for_request(token: &Token) -> Token {
    if token.is_set() && token.is_anonymous() { Token::new(ANONYMOUS) } else { token.clone() }
}

/// Returns the offset of the value of the `Token` field in an encoded request, if that value is the empty string, which
/// takes one byte. Returns `None` for a request without that field, which takes no token.
fn empty_token(body: &[u8]) -> Option<usize> {
    // A request is a msgpack map: either a `fixmap`, or a `map 16`.
    let (entries, header) = match *body {
        [short @ 0x80..=0x8f, ..] => (usize::from(short & 0x0f), 1),
        [0xde, high, low, ..] => (usize::from(u16::from_be_bytes([high, low])), 3),
        _ => return None,
    };
    let mut decoder = Decoder::new(body.get(header..)?);
    for _ in 0..entries {
        let key: GoStr = decoder.decode().ok()?;
        let at = header + decoder.position();
        if key == "Token" {
            return (body.get(at) == Some(&0xa0)).then_some(at);
        }
        decoder.skip().ok()?;
    }
    None
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::{from_slice, to_vec};
    use proconsul_structs::{
        RpcInfo,
        kvs::{KeyRequest, KvsRequest},
        status::Empty,
    };

    use super::*;
    use crate::Ask;

    #[test]
    fn a_request_without_a_token_gets_the_current_one() {
        let shared = SharedToken::new("one");
        let sent = |request: &KeyRequest| -> KeyRequest {
            from_slice(&shared.add_to(&to_vec(request).unwrap())).expect("it is still a request")
        };
        let request = KeyRequest { key: "k".into(), ..KeyRequest::default() };
        assert_eq!(sent(&request), request.clone().with_token("one"));
        shared.clone().set("two".repeat(30));
        assert_eq!(sent(&request), request.clone().with_token("two".repeat(30)));
        assert_eq!(sent(&request.clone().with_token("own")), request.clone().with_token("own"));
        assert_eq!(sent(&request.clone().with_token("")), request.clone().with_token("anonymous"));
        shared.set("");
        assert_eq!(sent(&request), request);
        let write: KvsRequest =
            from_slice(&SharedToken::new("x").add_to(&to_vec(&KvsRequest::default()).unwrap())).unwrap();
        assert_eq!(write.token().map(Token::reveal), Some(&"x".into()));
    }

    #[test]
    fn a_body_that_takes_no_token_is_as_it_was() {
        let shared = SharedToken::new("one");
        for body in [to_vec(&Empty {}).unwrap(), vec![0xc0], vec![0x82, 0xa1], Vec::new()] {
            assert_eq!(&*shared.add_to(&body), &body[..]);
        }
    }
}
