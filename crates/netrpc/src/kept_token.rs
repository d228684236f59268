//! Lets a stream name the token of its previous request instead of sending it again.
//!
//! ```text
//! request   Token: "abc", KeepToken: true     any other server ignores the offer, and gets the token in every request
//! response  TokenKept: true
//! request   SameToken: true
//! ```
//!
//! A stream carries one call after another, and is not used again after a cancelled call. So both sides always agree on which request
//! was the previous one, whatever the other streams do. Every request without `SameToken` replaces or removes its stream's token.
use std::sync::{Arc, Weak};

use proconsul_types::Secret;

use crate::header::{Additions, TokenUse};

/// Limit on the distinct tokens that the streams of one connection keep. The server declines further offers.
const KEPT_TOKENS_MAX: usize = 16;

/// Limit on the bytes of those tokens together.
const KEPT_TOKEN_BYTES_MAX: usize = 32 * 1024;

/// What the client of a stream knows about its server's support.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Support {
    #[default]
    Unknown,
    Confirmed,
    /// The first offer was not confirmed. An unknown key slows such a server down, so the stream makes no further offer.
    Absent,
}

impl Support {
    /// Returns how a request sends `token`, and forgets the `kept` token unless the request names it.
    pub(crate) fn plan(self, kept: &mut Option<Arc<Secret>>, token: Option<&Arc<Secret>>) -> TokenUse {
        if let (Some(kept), Some(token)) = (&kept, token)
            && (Arc::ptr_eq(kept, token) || is_same(kept, token.reveal().as_bytes()))
        {
            return TokenUse::Same;
        }
        *kept = None;
        if token.is_some() && self != Self::Absent { TokenUse::Keep } else { TokenUse::Once }
    }

    /// Notes the response to an offer.
    pub(crate) fn note(&mut self, is_confirmed: bool) {
        *self = if is_confirmed || *self == Self::Confirmed { Self::Confirmed } else { Self::Absent };
    }
}

/// The tokens that the streams of a server's connection keep. Streams with equal tokens share one, which is freed with its last user.
#[derive(Default)]
pub(crate) struct KeptTokens(Vec<Weak<Secret>>);

impl KeptTokens {
    /// Applies a request's header to its stream's token, which the call then shares. Returns whether the response confirms an offer, or
    /// `None` if the header names a token that the stream does not have.
    #[inline]
    pub(crate) fn apply(
        &mut self,
        of_stream: &mut Option<Arc<Secret>>,
        header: Option<&mut Additions>,
    ) -> Option<bool> {
        let previous = of_stream.take();
        let Some(header) = header else { return Some(false) };
        *of_stream = match (header.token_use, &header.token) {
            (TokenUse::Same, None) => Some(previous?),
            (TokenUse::Keep, Some(token)) => {
                drop(previous);
                self.share(token.as_bytes())
            }
            _ => None,
        };
        header.kept_token.clone_from(of_stream);
        Some(header.token_use == TokenUse::Keep && of_stream.is_some())
    }

    fn share(&mut self, token: &[u8]) -> Option<Arc<Secret>> {
        self.0.retain(|kept| kept.strong_count() > 0);
        let mut bytes = token.len();
        for kept in self.0.iter().filter_map(Weak::upgrade) {
            if is_same(&kept, token) {
                return Some(kept);
            }
            bytes += kept.reveal().len();
        }
        if self.0.len() == KEPT_TOKENS_MAX || bytes > KEPT_TOKEN_BYTES_MAX {
            return None;
        }
        let kept = Arc::new(Secret::new(str::from_utf8(token).ok()?));
        self.0.push(Arc::downgrade(&kept));
        Some(kept)
    }
}

/// Compares without an early exit. A gateway sends the tokens of many users on one connection, and none of them may learn from the time
/// of a call how another's token begins.
fn is_same(kept: &Secret, token: &[u8]) -> bool {
    let kept = kept.reveal().as_bytes();
    kept.len() == token.len() && kept.iter().zip(token).fold(0, |differs, (one, other)| differs | (one ^ other)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_keeps_few_tokens_and_each_of_them_once() {
        for (length, count) in [(10, KEPT_TOKENS_MAX), (KEPT_TOKEN_BYTES_MAX / 4, 4)] {
            let mut tokens = KeptTokens::default();
            let mut kept: Vec<_> = (0..100).map_while(|byte| tokens.share(&vec![byte; length])).collect();
            assert_eq!(kept.len(), count);
            assert!(Arc::ptr_eq(&kept[0], &tokens.share(&vec![0; length]).unwrap()));
            kept.pop();
            assert!(tokens.share(&vec![100; length]).is_some(), "a token without a user makes room");
        }
    }
}
