//! Chooses the Consul server that a gRPC channel (`ServerWatch`) connects to next after a failure: the least recently tried server comes
//! first. This module does no I/O.
use std::sync::Arc;

/// The known servers, each with the number of the attempt in which it was last tried.
#[derive(Debug, Default)]
pub(super) struct ServerRotation {
    known: Vec<KnownServer>,
    turn: u64,
}

#[derive(Debug)]
struct KnownServer {
    name: Arc<str>,
    /// The number of the attempt in which the server was last tried, or 0 if it never was.
    tried: u64,
    /// True if the server has not been tried since the list of servers was last replaced.
    is_fresh: bool,
}

impl ServerRotation {
    /// Replaces the list of servers by the first `max` of `names`.
    pub(super) fn set(&mut self, names: impl IntoIterator<Item = String>, max: usize) {
        let mut known: Vec<KnownServer> = Vec::new();
        for name in names {
            if known.len() == max {
                break;
            }
            if known.iter().all(|other| *other.name != *name) {
                let tried = self.known.iter().find(|old| *old.name == *name).map_or(0, |old| old.tried);
                known.push(KnownServer { name: name.into(), tried, is_fresh: true });
            }
        }
        self.known = known;
    }

    /// Returns the next server to try, or `None` if all have been tried since the latest list arrived. Servers that
    /// were never tried come first, and `random` chooses among them. After them comes the least recently tried server.
    pub(super) fn next(&mut self, random: u64) -> Option<Arc<str>> {
        let fresh = || self.known.iter().enumerate().filter(|(_, known)| known.is_fresh);
        let oldest = fresh().map(|(_, known)| known.tried).min()?;
        let among: Vec<usize> = fresh().filter(|(_, known)| known.tried == oldest).map(|(at, _)| at).collect();
        let at = *among.get(usize::try_from(random % among.len() as u64).ok()?)?;
        self.turn += 1;
        let known = self.known.get_mut(at)?;
        known.tried = self.turn;
        known.is_fresh = false;
        Some(Arc::clone(&known.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn each_is_tried_once_until_they_are_told_of_again() {
        let mut servers = ServerRotation::default();
        assert_eq!(servers.next(0), None);
        servers.set(names(&["a", "b", "a", "c", "d"]), 3);
        let mut tried: Vec<_> = (0..3).map(|turn| servers.next(turn * 7 + 1).expect("one")).collect();
        assert_eq!(servers.next(0), None);
        let last = tried[2].clone();
        tried.sort();
        assert_eq!(tried, [Arc::from("a"), Arc::from("b"), Arc::from("c")]);
        // With the next list, the server that was tried last comes last, and the new one comes first.
        servers.set(names(&["a", "b", "c", "e"]), 9);
        let again: Vec<_> = (0..4).map(|_| servers.next(u64::MAX).expect("one")).collect();
        assert_eq!((&*again[0], &again[3]), ("e", &last));
    }

    #[test]
    fn chance_decides_among_those_that_were_never_tried() {
        let first = |random| {
            let mut servers = ServerRotation::default();
            servers.set(names(&["a", "b"]), 9);
            servers.next(random).expect("one")
        };
        assert_ne!(first(0), first(1));
    }
}
