//! Routes of Raft, autopilot, the gossip keyring and usage.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
