//! Keys of a pool, and the encryption of its packets and streams: AES-GCM.
use std::{fmt, sync::Arc};

use aws_lc_rs::{
    aead::{AES_128_GCM, AES_192_GCM, AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    rand,
};

/// Largest number of keys in a keyring. A rotation needs two.
pub const KEYS_MAX: usize = 64;

/// Length of the authentication tag behind a ciphertext, in bytes.
const TAG_BYTES: usize = 16;
/// Version 0 of memberlist's encryption format pads each message to a multiple of this many bytes.
const BLOCK_BYTES: usize = 16;

/// The version of memberlist's format for encrypted messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SealVersion {
    /// Padded to whole blocks. Members with protocol version 1 write it.
    Padded = 0,
    /// The message is encrypted without padding. Members with protocol version 2 or later write this format.
    Plain = 1,
}

impl SealVersion {
    /// Returns the maximum number of bytes that encryption adds to a message.
    pub(crate) const fn overhead(self) -> usize {
        let padding = match self {
            Self::Padded => BLOCK_BYTES,
            Self::Plain => 0,
        };
        1 + NONCE_LEN + padding + TAG_BYTES
    }

    /// Length of a message of `bytes` bytes after encryption.
    pub(crate) const fn sealed_len(self, bytes: usize) -> usize {
        let padding = match self {
            Self::Padded => BLOCK_BYTES - bytes % BLOCK_BYTES,
            Self::Plain => 0,
        };
        1 + NONCE_LEN + bytes + padding + TAG_BYTES
    }
}

/// Key of 16, 24 or 32 bytes. `Debug` hides it.
#[derive(Clone)]
pub struct Key {
    bytes: Arc<[u8]>,
    cipher: Arc<LessSafeKey>,
}

impl Key {
    /// Makes a key of `bytes`.
    ///
    /// # Errors
    /// [`KeyError::Size`].
    pub fn new(bytes: &[u8]) -> Result<Self, KeyError> {
        let algorithm = match bytes.len() {
            16 => &AES_128_GCM,
            24 => &AES_192_GCM,
            32 => &AES_256_GCM,
            _ => return Err(KeyError::Size),
        };
        let key = UnboundKey::new(algorithm, bytes).map_err(|_| KeyError::Size)?;
        Ok(Self { bytes: bytes.into(), cipher: Arc::new(LessSafeKey::new(key)) })
    }

    /// The key's bytes.
    pub fn reveal(&self) -> &[u8] {
        &self.bytes
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Key {}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

/// Reason for refusing a change of a keyring. The error messages are sent to other members, and match memberlist's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key is not 16, 24 or 32 bytes long.
    #[error("key size must be 16, 24 or 32 bytes")]
    Size,
    /// The key to use is not installed.
    #[error("Requested key is not in the keyring")]
    Missing,
    /// The key to remove is the primary key, which is used for encryption.
    #[error("Removing the primary key is not allowed")]
    Primary,
    /// The keyring has [`KEYS_MAX`] keys.
    #[error("The keyring is full: remove keys that are not used any more")]
    Full,
}

/// Installed keys. The first is the primary one: it encrypts. All keys decrypt. An empty keyring means gossip in clear.
#[derive(Clone, Debug, Default)]
pub struct Keyring {
    keys: Vec<Key>,
}

impl Keyring {
    /// Makes a keyring of `keys`, the primary one first. Keys that come twice are kept once.
    ///
    /// # Errors
    /// [`KeyError::Size`] or [`KeyError::Full`].
    pub fn new<K: AsRef<[u8]>>(keys: impl IntoIterator<Item = K>) -> Result<Self, KeyError> {
        let mut keyring = Self::default();
        for key in keys {
            keyring.install(key.as_ref())?;
        }
        Ok(keyring)
    }

    /// Installed keys, the primary one first.
    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// Returns whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Installs a key for decryption. The first key becomes the primary one.
    ///
    /// # Errors
    /// [`KeyError::Size`] or [`KeyError::Full`].
    pub fn install(&mut self, key: &[u8]) -> Result<(), KeyError> {
        let key = Key::new(key)?;
        if self.keys.contains(&key) {
            return Ok(());
        }
        if self.keys.len() >= KEYS_MAX {
            return Err(KeyError::Full);
        }
        self.keys.push(key);
        Ok(())
    }

    /// Makes an installed key the primary one.
    ///
    /// # Errors
    /// [`KeyError::Missing`].
    pub fn make_primary(&mut self, key: &[u8]) -> Result<(), KeyError> {
        let place = self.keys.iter().position(|known| known.reveal() == key).ok_or(KeyError::Missing)?;
        let key = self.keys.remove(place);
        self.keys.insert(0, key);
        Ok(())
    }

    /// Removes a key. A key that is not installed is no error.
    ///
    /// # Errors
    /// [`KeyError::Primary`].
    pub fn remove(&mut self, key: &[u8]) -> Result<(), KeyError> {
        if self.keys.first().is_some_and(|primary| primary.reveal() == key) {
            return Err(KeyError::Primary);
        }
        self.keys.retain(|known| known.reveal() != key);
        Ok(())
    }

    /// Appends `message`, encrypted with the primary key with `associated` as additional authenticated data, to `out`.
    /// Returns false, and leaves `out` unchanged, if there is no key or no random nonce.
    pub(crate) fn seal(&self, version: SealVersion, associated: &[u8], message: &[u8], out: &mut Vec<u8>) -> bool {
        let Some(key) = self.keys.first() else { return false };
        let mut nonce = [0; NONCE_LEN];
        if rand::fill(&mut nonce).is_err() {
            return false;
        }
        let start = out.len();
        out.reserve(version.sealed_len(message.len()));
        out.push(version as u8);
        out.extend_from_slice(&nonce);
        let text = out.len();
        out.extend_from_slice(message);
        if version == SealVersion::Padded {
            let padding = BLOCK_BYTES - message.len() % BLOCK_BYTES;
            out.resize(out.len() + padding, padding as u8);
        }
        let nonce = Nonce::assume_unique_for_key(nonce);
        match key.cipher.seal_in_place_separate_tag(nonce, Aad::from(associated), &mut out[text..]) {
            Ok(tag) => out.extend_from_slice(tag.as_ref()),
            Err(_) => out.truncate(start),
        }
        out.len() > start
    }

    /// Decrypts `sealed` with any of the keys.
    ///
    /// # Errors
    /// The bytes are not encrypted, or not with one of these keys.
    pub(crate) fn open(&self, associated: &[u8], sealed: &[u8]) -> Result<Vec<u8>, OpenError> {
        let (version, rest) = match sealed.split_first() {
            Some((0, rest)) => (SealVersion::Padded, rest),
            Some((1, rest)) => (SealVersion::Plain, rest),
            _ => return Err(OpenError::NotSealed),
        };
        let Some((nonce, text)) = rest.split_first_chunk::<NONCE_LEN>() else { return Err(OpenError::NotSealed) };
        if text.len() < TAG_BYTES {
            return Err(OpenError::NotSealed);
        }
        for key in &self.keys {
            let mut plain = text.to_vec();
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let Ok(opened) = key.cipher.open_in_place(nonce, Aad::from(associated), &mut plain) else { continue };
            let mut length = opened.len();
            if version == SealVersion::Padded {
                let padding = usize::from(opened.last().copied().unwrap_or_default());
                length = length.checked_sub(padding).filter(|_| padding > 0).ok_or(OpenError::Padding)?;
            }
            plain.truncate(length);
            return Ok(plain);
        }
        Err(OpenError::NoKeyFits)
    }
}

/// Reason why bytes could not be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OpenError {
    #[error("it is not encrypted")]
    NotSealed,
    #[error("it is encrypted with a key that is not installed here")]
    NoKeyFits,
    #[error("its padding is invalid")]
    Padding,
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [&[u8]; 3] = [&[1; 16], &[2; 24], &[3; 32]];

    #[test]
    fn a_message_is_read_with_any_installed_key() {
        for version in [SealVersion::Padded, SealVersion::Plain] {
            for key in KEYS {
                for length in [0, 1, 15, 16, 17, 1400] {
                    let message = vec![7; length];
                    let mut sealed = b"before".to_vec();
                    assert!(Keyring::new([key]).unwrap().seal(version, b"with", &message, &mut sealed));
                    assert_eq!(sealed.len(), 6 + version.sealed_len(length));
                    let all = Keyring::new(KEYS).unwrap();
                    assert_eq!(all.open(b"with", &sealed[6..]), Ok(message));
                    assert_eq!(all.open(b"without", &sealed[6..]), Err(OpenError::NoKeyFits));
                }
            }
        }
    }

    #[test]
    fn what_is_no_ciphertext_is_refused() {
        let keyring = Keyring::new([KEYS[0]]).unwrap();
        let mut sealed = Vec::new();
        assert!(keyring.seal(SealVersion::Plain, b"", b"hello", &mut sealed));
        for end in 0..sealed.len() {
            assert!(keyring.open(b"", &sealed[..end]).is_err(), "{end}");
        }
        assert_eq!(keyring.open(b"", &[2; 64]), Err(OpenError::NotSealed));
        let other = Keyring::new([KEYS[1]]).unwrap();
        assert_eq!(other.open(b"", &sealed), Err(OpenError::NoKeyFits));
        assert!(!Keyring::default().seal(SealVersion::Plain, b"", b"hello", &mut sealed), "there is no key");
    }

    #[test]
    fn keys_rotate_as_operators_do_it() {
        let mut keyring = Keyring::new([KEYS[0]]).unwrap();
        assert_eq!(keyring.make_primary(KEYS[1]), Err(KeyError::Missing));
        keyring.install(KEYS[1]).unwrap();
        keyring.install(KEYS[1]).unwrap();
        assert_eq!(keyring.keys().len(), 2);
        assert_eq!(keyring.remove(KEYS[0]), Err(KeyError::Primary));
        keyring.make_primary(KEYS[1]).unwrap();
        keyring.remove(KEYS[0]).unwrap();
        assert_eq!(keyring.keys().iter().map(Key::reveal).collect::<Vec<_>>(), [KEYS[1]]);
        assert_eq!(keyring.install(b"short"), Err(KeyError::Size));
        assert_eq!(format!("{keyring:?}"), "Keyring { keys: [<hidden>] }");
    }
}
