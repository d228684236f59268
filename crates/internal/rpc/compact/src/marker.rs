//! The first byte of each kind of value. They are MessagePack's, except that its unused byte and its extensions have other meanings.

pub(crate) const FIXINT_MAX: u8 = 0x7f;
pub(crate) const FIXMAP: u8 = 0x80;
pub(crate) const FIXLIST: u8 = 0x90;
pub(crate) const FIXSTR: u8 = 0xa0;
pub(crate) const FIXSTR_LAST: u8 = 0xbf;
pub(crate) const NIL: u8 = 0xc0;
/// A unit struct has its own marker, so that `Some` of a unit struct is not read as `None`.
pub(crate) const UNIT_STRUCT: u8 = 0xc1;
pub(crate) const FALSE: u8 = 0xc2;
pub(crate) const TRUE: u8 = 0xc3;
pub(crate) const BYTES8: u8 = 0xc4;
pub(crate) const BYTES16: u8 = 0xc5;
pub(crate) const BYTES32: u8 = 0xc6;
/// The first byte of a [packed list](crate::packed), which stores numbers of one type without a type byte each.
pub(crate) const PACKED: u8 = 0xc7;
/// Stands before a nil to make it `Some(None)` or `Some(())` instead of `None`. It is repeated for each further `Some`.
pub(crate) const SOME: u8 = 0xc8;
pub(crate) const F32: u8 = 0xca;
pub(crate) const F64: u8 = 0xcb;
pub(crate) const U8: u8 = 0xcc;
pub(crate) const U16: u8 = 0xcd;
pub(crate) const U32: u8 = 0xce;
pub(crate) const U64: u8 = 0xcf;
pub(crate) const I8: u8 = 0xd0;
pub(crate) const I16: u8 = 0xd1;
pub(crate) const I32: u8 = 0xd2;
pub(crate) const I64: u8 = 0xd3;
/// The first byte of a struct. A one-byte index into the message's table of field-name lists follows, and then one value for each name.
pub(crate) const RECORD8: u8 = 0xd4;
pub(crate) const RECORD16: u8 = 0xd5;
pub(crate) const RECORD32: u8 = 0xd6;
pub(crate) const U128: u8 = 0xd7;
pub(crate) const I128: u8 = 0xd8;
pub(crate) const STR8: u8 = 0xd9;
pub(crate) const STR16: u8 = 0xda;
pub(crate) const STR32: u8 = 0xdb;
pub(crate) const LIST16: u8 = 0xdc;
pub(crate) const LIST32: u8 = 0xdd;
pub(crate) const MAP16: u8 = 0xde;
pub(crate) const MAP32: u8 = 0xdf;
pub(crate) const NEGATIVE_FIXINT: u8 = 0xe0;
