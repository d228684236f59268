//! Messages on streams, from members that join or compare states, and in answer to this one.
use std::iter;

use proconsul_gossip::{Assembler, Memberlist, Refusal, Serf};

use super::{
    machine::{Machine, Subject, address},
    seal::Layers,
};
use crate::pieces::pieces;

/// Input: layers around the message, the seed of the split, then the message.
///
/// The message that is found, or its refusal, does not depend on the split.
pub fn gossip_stream(data: &[u8]) {
    let [facts, seed, message @ ..] = data else { return };
    let layers = Layers::of(*facts);
    let bytes = layers.stream(message);
    let found = assemble(iter::once(&bytes[..]));
    assert_eq!(found, assemble(pieces(*seed, &bytes)), "where a read ends matters");
    if let Ok(Some(message)) = found {
        take::<Memberlist<()>>(layers, &message, data);
        take::<Serf>(layers, &message, data);
    }
}

fn assemble<'b>(chunks: impl Iterator<Item = &'b [u8]>) -> Result<Option<Vec<u8>>, Refusal> {
    let mut assembler = Assembler::default();
    for chunk in chunks {
        if assembler.feed(chunk)? {
            return Ok(Some(assembler.into_message()));
        }
    }
    Ok(None)
}

/// Gives the message to a member that is asked, and to one that asked.
fn take<M: Machine>(layers: Layers, message: &[u8], input: &[u8]) {
    let mut asked = Subject::<M>::new(layers.has_key);
    let reply = asked.with(|member, now| member.receive_stream(address(2), message.to_vec(), now));
    if !reply.bytes.is_empty() {
        assert!(matches!(assemble(iter::once(&reply.bytes[..])), Ok(Some(_))), "the answer is no whole message");
    }
    asked.check(input);

    let mut asks = Subject::<M>::new(layers.has_key);
    let _refused = asks.with(|member, now| {
        let id = member.join(address(2), now).expect("it has not left");
        member.stream_ended(id, Ok(message.to_vec()), now)
    });
    asks.check(input);
}
