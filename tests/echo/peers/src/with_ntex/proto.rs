//! The service and its messages, in place of generated code. On the wire they are the same as tonic's. A string is a `ByteString`,
//! which shares the memory of the received message.
use ntex_grpc::{
    BytePages, ByteString, Bytes, DecodeError, Message, MethodDef, NativeType, ServiceDef,
    encoding::{decode_key, skip_field},
    google_types::BytesValue,
    types::DefaultValue,
};

use crate::{
    message,
    with_tonic::{PATH, RECORD_PATH},
};

pub struct Echo;

/// The attribute `server` finds this enum by the name of the service.
pub enum EchoMethods {
    Echo(EchoBytes),
    Record(EchoRecord),
}

impl ServiceDef for Echo {
    const NAME: &str = "echo.Echo";
    type Methods = EchoMethods;

    fn method_by_name(name: &str) -> Option<EchoMethods> {
        match name {
            EchoBytes::NAME => Some(EchoMethods::Echo(EchoBytes)),
            EchoRecord::NAME => Some(EchoMethods::Record(EchoRecord)),
            _ => None,
        }
    }
}

pub struct EchoBytes;

impl MethodDef for EchoBytes {
    const NAME: &str = "Echo";
    const PATH: ByteString = ByteString::from_static(PATH);
    type Input = BytesValue;
    type Output = BytesValue;
}

pub struct EchoRecord;

impl MethodDef for EchoRecord {
    const NAME: &str = "Record";
    const PATH: ByteString = ByteString::from_static(RECORD_PATH);
    type Input = Record;
    type Output = Record;
}

/// Declares a message from the names, types and tags of its fields.
macro_rules! message {
    ($name:ident { $($field:ident: $type:ty = $tag:literal),* }) => {
        #[derive(Debug, Default, PartialEq)]
        pub struct $name {
            $($field: $type),*
        }

        impl Message for $name {
            #[inline]
            fn read(source: &mut Bytes) -> Result<Self, DecodeError> {
                let mut message = Self::default();
                message.merge_from(source)?;
                Ok(message)
            }

            #[inline]
            fn merge_from(&mut self, source: &mut Bytes) -> Result<(), DecodeError> {
                while !source.is_empty() {
                    match decode_key(source)? {
                        $(($tag, wire_type) => self.$field.deserialize($tag, wire_type, source)?,)*
                        (tag, wire_type) => skip_field(wire_type, tag, source)?,
                    }
                }
                Ok(())
            }

            #[inline]
            fn write(&self, target: &mut BytePages) {
                $(self.$field.serialize($tag, DefaultValue::Default, target);)*
            }

            #[inline]
            fn encoded_len(&self) -> usize {
                0 $(+ self.$field.serialized_len($tag, DefaultValue::Default))*
            }
        }
    };
}

message!(Record { name: ByteString = 1, entries: Vec<Entry> = 2 });
message!(Entry { key: ByteString = 1, value: ByteString = 2, version: i64 = 3, active: bool = 4 });

impl Record {
    pub fn sample() -> Self {
        let message::Record { name, entries } = message::Record::sample();
        let entry = |message::Entry { key, value, version, active }| Entry {
            key: key.into(),
            value: value.into(),
            version,
            active,
        };
        Self { name: name.into(), entries: entries.into_iter().map(entry).collect() }
    }
}
