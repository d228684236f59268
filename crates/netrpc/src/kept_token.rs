//! Lets a server cache a request's token for its stream, so that the next request can refer to the token instead of sending it again. The
//! code calls such a token *kept*.
//!
//! ```text
//! request   Token: "abc", KeepToken: true     a server without this feature ignores KeepToken, and gets the token every time
//! response  TokenKept: true
//! request   SameToken: true
//! ```
//!
//! A stream carries one call after another, and is not reused after a cancelled call. So client and server always agree on which request
//! was the previous one, regardless of other streams. Every request without `SameToken` replaces or clears its stream's cached token.
use std::sync::{Arc, Weak};

use proconsul_types::Secret;

use crate::header::{Additions, TokenUse};

/// Limit on the distinct authentication tokens that the server caches for one connection, so that requests need not repeat them. At the
/// limit, it declines to cache further tokens.
const KEPT_TOKENS_MAX: usize = 16;

/// Limit on the total size of the tokens that the server caches for one connection.
const KEPT_TOKEN_BYTES_MAX: usize = 32 * 1024;

/// What a stream's client knows about whether its server can cache an authentication token, so that later requests need not repeat the
/// token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Support {
    #[default]
    Unknown,
    Confirmed,
    /// The server ignored the stream's first request to cache a token (the header key `KeepToken`). An unknown header key slows such a
    /// server down, so the stream does not ask again.
    Absent,
}

impl Support {
    /// Decides how the next request transmits `token`. `kept` is the token that the server has cached for the stream. It is cleared unless
    /// it equals `token`.
    pub(crate) fn plan(self, kept: &mut Option<Arc<Secret>>, token: Option<&Arc<Secret>>) -> TokenUse {
        if let (Some(kept), Some(token)) = (&kept, token)
            && (Arc::ptr_eq(kept, token) || is_same(kept, token.reveal().as_bytes()))
        {
            return TokenUse::Same;
        }
        *kept = None;
        if token.is_some() && self != Self::Absent { TokenUse::Keep } else { TokenUse::Once }
    }

    /// Records whether the server agreed to cache the request's authentication token. A server that has agreed once still counts as
    /// supporting token caching if it declines later.
    pub(crate) fn note(&mut self, is_confirmed: bool) {
        *self = if is_confirmed || *self == Self::Confirmed { Self::Confirmed } else { Self::Absent };
    }
}

/// The tokens that a server has cached for the streams of one connection. Streams with equal tokens share one allocation, which is freed
/// when nothing uses it any more.
#[derive(Default)]
pub(crate) struct KeptTokens(Vec<Weak<Secret>>);

impl KeptTokens {
    /// Updates a stream's cached token, `of_stream`, according to a request's header, and stores the resulting token in `header` for the
    /// call to use.
    ///
    /// Returns `Some(true)` if the response has to confirm a `KeepToken`, and `Some(false)` if it must not. Returns `None` if the header
    /// has `SameToken` but the stream has no cached token.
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

/// Compares two tokens in constant time, for tokens of equal length.
///
/// A gateway sends the tokens of many users on one connection, and no user may learn a prefix of another user's token from the timing of a
/// call.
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
