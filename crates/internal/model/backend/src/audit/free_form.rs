//! Lists the token secrets that are not UUIDs, so that they can be hidden. They come from a configuration file, or from the oldest
//! versions of Consul.
//!
//! A UUID is recognized in a text by its syntax, and then looked up. These secrets have no fixed syntax, so the node adds each one to a
//! list when it learns of it.
use std::{borrow::Cow, collections::HashMap, fmt};

use parking_lot::RwLock;
use proconsul_types::internal::is_uuid;

use crate::audit::secrets::{SECRET_BYTES_MIN, label, may_be_secret};

/// Most secrets in the list. A further secret is hidden only in the place of an ID, and in the requests that are made with it.
const FREE_FORM_SECRETS_MAX: usize = 100_000;

/// The secrets of a node that are no UUIDs. A secret stays listed after its token is deleted, because a restore may bring the token back.
#[derive(Default)]
pub struct FreeFormSecrets(RwLock<Listed>);

#[derive(Default)]
struct Listed {
    /// The replacement of each secret.
    labels: HashMap<Box<[u8]>, String>,
    /// The lengths of the secrets with this beginning, in ascending order.
    lengths: HashMap<[u8; SECRET_BYTES_MIN], Vec<usize>>,
}

impl FreeFormSecrets {
    /// Lists a secret, unless it is a UUID or short enough to match ordinary words. `owner` is its accessor ID or its configuration key.
    pub fn add(&self, secret: &[u8], owner: &str) {
        let is_free_form = !is_uuid(secret) && str::from_utf8(secret).is_ok_and(may_be_secret);
        let Some(beginning) = secret.first_chunk().filter(|_| is_free_form) else { return };
        let mut listed = self.0.write();
        if listed.labels.len() < FREE_FORM_SECRETS_MAX {
            listed.labels.insert(secret.into(), label(owner));
            let lengths = listed.lengths.entry(*beginning).or_default();
            if let Err(position) = lengths.binary_search(&secret.len()) {
                lengths.insert(position, secret.len());
            }
        }
    }

    /// Replaces the listed secrets, wherever they stand in a text.
    pub fn hide<'a>(&self, text: &'a [u8]) -> Cow<'a, [u8]> {
        let listed = self.0.read();
        if listed.labels.is_empty() {
            return text.into();
        }
        let mut shown = Vec::new();
        let mut copied = 0;
        for start in 0..text.len() {
            // Secrets may overlap, and each is hidden to its end.
            if let Some((length, label)) = listed.longest_at(&text[start..])
                && start + length > copied
            {
                shown.extend_from_slice(&text[copied..start.max(copied)]);
                shown.extend_from_slice(label.as_bytes());
                copied = start + length;
            }
        }
        if copied == 0 { text.into() } else { [&shown, &text[copied..]].concat().into() }
    }
}

impl Listed {
    /// Returns the length and the replacement of the longest secret with which a text begins.
    fn longest_at(&self, text: &[u8]) -> Option<(usize, &String)> {
        let lengths = self.lengths.get(text.first_chunk::<SECRET_BYTES_MIN>()?)?;
        lengths.iter().rev().find_map(|&length| Some((length, self.labels.get(text.get(..length)?)?)))
    }
}

impl fmt::Debug for FreeFormSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FreeFormSecrets").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden_within_names_and_where_they_overlap() {
        let secrets = FreeFormSecrets::default();
        for (secret, owner) in
            [("open sesame", "a"), ("open sesame 2", "b"), ("sesame/oil", "c"), ("root", "d"), ("anonymous", "e")]
        {
            secrets.add(secret.as_bytes(), owner);
        }
        for (text, expected) in [
            ("reopen sesames", "re<secret of a>s"),
            ("open sesame 2", "<secret of b>"),
            ("open sesame/oil!", "<secret of a><secret of c>!"),
            ("anonymous root, open sesam", "anonymous root, open sesam"),
        ] {
            assert_eq!(String::from_utf8_lossy(&secrets.hide(text.as_bytes())), expected);
        }
    }
}
