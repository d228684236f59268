//! Checks the state that another member has sent in a push/pull exchange, and merges it.
use std::{net::SocketAddr, sync::Arc, time::Instant};

use bytes::Bytes;
use proconsul_members::internal::VersionBytes;
use proconsul_msgpack::Decoder;

use super::Memberlist;
use crate::{
    delegate::Delegate,
    message::{Alive, PushNode, PushPullHeader, read_address},
    node::{META_BYTES_MAX, Node, State, Versions, check_names},
    trouble::Refusal,
};

impl<D: Delegate> Memberlist<D> {
    /// Merges the body of a push/pull message. If this member began the exchange, `join` says whether it is a join.
    /// Otherwise `join` is `None`, and the message's header says so.
    pub(super) fn merge(
        &mut self,
        from: SocketAddr,
        body: &[u8],
        join: Option<bool>,
        now: Instant,
    ) -> Result<(), Refusal> {
        let mut decoder = Decoder::new(body);
        let header: PushPullHeader = decoder.decode().map_err(|_| Refusal::Malformed)?;
        let join = join.unwrap_or(header.join);
        let mut nodes = Vec::new();
        for _ in 0..header.nodes {
            if nodes.len() >= self.config.members_max {
                return Err(Refusal::Full(self.config.members_max));
            }
            let node: PushNode<'_> = decoder.decode().map_err(|_| Refusal::Malformed)?;
            // Skip a member whose name is invalid, and merge the rest.
            match check_names([&node.name]) {
                Ok(()) => nodes.push(node),
                Err(refusal) => self.troubles.note(from.ip(), None, refusal, now),
            }
        }
        let length = usize::try_from(header.user_state_len).map_err(|_| Refusal::Malformed)?;
        let user_state = decoder.remaining().get(..length).ok_or(Refusal::Truncated)?;

        self.check_versions(&nodes)?;
        if join {
            let candidates: Vec<(Node, State)> = nodes.iter().filter_map(candidate).collect();
            self.delegate.admit(&candidates, now).map_err(Refusal::Rule)?;
        }
        let own = Arc::clone(&self.identity.name);
        for node in &nodes {
            self.merge_node(from, node, &own, now);
        }
        if !user_state.is_empty() {
            self.delegate.merge_state(user_state, join, now);
        }
        Ok(())
    }

    fn merge_node(&mut self, from: SocketAddr, node: &PushNode<'_>, own: &str, now: Instant) {
        match State::of(node.state) {
            Some(State::Alive) => {
                let alive = Alive {
                    incarnation: node.incarnation,
                    node: (&*node.name).into(),
                    addr: (&*node.addr).into(),
                    port: node.port,
                    meta: (&*node.meta).into(),
                    vsn: (&*node.vsn).into(),
                };
                self.alive(from, &alive, now);
            }
            Some(State::Left) => self.dead(&node.name, &node.name, node.incarnation, None, now),
            // A member that the peer considers dead is only suspected here, so that it gets the chance to refute that.
            Some(State::Dead | State::Suspect) => self.suspect(&node.name, own, node.incarnation, now),
            None => {}
        }
    }

    /// Checks that all local and remote members speak protocol versions that every live member understands.
    fn check_versions(&self, remote: &[PushNode<'_>]) -> Result<(), Refusal> {
        let theirs = remote.iter().map(|node| {
            let is_alive = State::of(node.state) == Some(State::Alive);
            (node.name.as_bytes(), is_alive, Versions::read(&node.vsn))
        });
        let ours = self
            .table
            .iter()
            .map(|member| (member.node.name_bytes(), member.state == State::Alive, Some(member.node.versions())));
        let (mut common, mut delegate) = ((0, u8::MAX), (0, u8::MAX));
        for (_, alive, versions) in theirs.clone().chain(ours.clone()) {
            if let Some(versions) = versions.filter(|_| alive) {
                common = (common.0.max(versions.min), common.1.min(versions.max));
                delegate = (delegate.0.max(versions.delegate_min), delegate.1.min(versions.delegate_max));
            }
        }
        for (name, _, versions) in theirs.chain(ours) {
            let versions = versions.unwrap_or_default();
            for (what, current, (min, max)) in
                [("protocol", versions.current, common), ("delegate protocol", versions.delegate_current, delegate)]
            {
                if current < min || current > max {
                    let name = String::from_utf8_lossy(name);
                    let text = format!("Node '{name}' {what} version ({current}) is incompatible: [{min}, {max}]");
                    return Err(Refusal::Versions(text));
                }
            }
        }
        Ok(())
    }
}

/// Converts a remote member for [`Delegate::admit`]. Returns `None` if its record is invalid, because the merge refuses
/// it anyway.
fn candidate(node: &PushNode<'_>) -> Option<(Node, State)> {
    let candidate = Node {
        name: (&*node.name).into(),
        address: read_address(&node.addr)?,
        port: node.port,
        meta: Some(&node.meta).filter(|meta| meta.len() <= META_BYTES_MAX).map(|meta| Bytes::copy_from_slice(meta))?,
        versions: Versions::read(&node.vsn).unwrap_or_default(),
    };
    Some((candidate, State::of(node.state)?))
}
