//! The argument of a call by name.
use proconsul_compact::EncodeVerdict;
use proconsul_msgpack::EncodeError;

/// The argument of [`Client::call`](crate::Client::call). Every type with [`serde::Serialize`] implements this trait.
pub trait Encode {
    /// Appends the value to `out`, in Consul's dialect of MessagePack.
    ///
    /// # Errors
    /// MessagePack cannot carry the value, as with `Some(None)`. `out` may then hold a part of the value.
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError>;

    /// Appends the value in the compact form. Returns false if the value must be sent as MessagePack.
    #[doc(hidden)]
    fn encode_compact(&self, _out: &mut Vec<u8>) -> Result<bool, EncodeError> {
        Ok(false)
    }
}

impl<T: serde::Serialize + ?Sized> Encode for T {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        proconsul_compact::check_no_null_some(self)?;
        proconsul_msgpack::encode_into(out, self)
    }

    fn encode_compact(&self, out: &mut Vec<u8>) -> Result<bool, EncodeError> {
        Ok(proconsul_compact::encode_into(out, self)? == EncodeVerdict::Written)
    }
}
