//! Codec for messages without generated types, by their descriptors.
use prost_reflect::{DynamicMessage, MessageDescriptor, prost::Message};
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

/// Codec that encodes any message, and decodes replies of one type.
#[derive(Clone, Debug)]
pub(super) struct Dynamic {
    reply: MessageDescriptor,
}

impl Dynamic {
    pub(super) fn new(reply: MessageDescriptor) -> Self {
        Self { reply }
    }
}

impl Codec for Dynamic {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, item: DynamicMessage, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.encode(out).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let message = DynamicMessage::decode(self.reply.clone(), bytes);
        message.map(Some).map_err(|error| {
            Status::internal(format!("the response is not a valid {}: {error}", self.reply.full_name()))
        })
    }
}
